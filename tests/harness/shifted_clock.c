// A library for LD_PRELOAD that starts the wall clock of a process at SHIFTED_CLOCK_START, in seconds since the epoch.
// The monotonic clock stays as it is.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL

static long long shift_nanos;
static int (*real_clock_gettime)(clockid_t, struct timespec *);

[[gnu::constructor]] static void begin() {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    const char *start = getenv("SHIFTED_CLOCK_START");
    struct timespec now;
    real_clock_gettime(CLOCK_REALTIME, &now);
    if (start) shift_nanos = (atoll(start) - now.tv_sec) * SECOND - now.tv_nsec;
}

static struct timespec plus(struct timespec at, long long nanos) {
    long long fraction = SECOND + at.tv_nsec + nanos % SECOND;
    return (struct timespec){at.tv_sec + nanos / SECOND + fraction / SECOND - 1, fraction % SECOND};
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    // The allocator can read the clock before the constructor has run.
    int result = real_clock_gettime ? real_clock_gettime(clock, now) : syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) *now = plus(*now, shift_nanos);
    return result;
}

int gettimeofday(struct timeval *result, void *zone) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    TIMESPEC_TO_TIMEVAL(result, &now);
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result) *result = now.tv_sec;
    return now.tv_sec;
}

// RocksDB and the allocator wait until a time of the wall clock, and would spin if that lay in the past. A condition
// variable does not tell its clock, but no host has been up for 31 years.
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    if (deadline->tv_sec < 1000000000) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);
    struct timespec real = plus(*deadline, -shift_nanos);
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &real);
}
