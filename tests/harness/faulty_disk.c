// Simulates a failing or slow disk: makes file operations fail or wait. Loaded with LD_PRELOAD.
//
// FAULTY_DISK_ROOT is the directory whose files are affected. FAULTY_DISK_CONTROL is a file of 4096 bytes with one rule per
// line, padded with zeros. A rule is "OPERATION EFFECT PART". OPERATION is open, create (open for writing), read, write or
// sync. EFFECT is EIO, EMFILE, EROFS, ENOSPC, EDQUOT or a delay in milliseconds. PART must occur in the path of the file.
// The test can change the rules at any time.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

#define CONTROL_BYTES 4096

static const char *control;
static const char *root;

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

[[gnu::constructor]] static void load() {
    const char *path = getenv("FAULTY_DISK_CONTROL");
    root = getenv("FAULTY_DISK_ROOT");
    if (!path || !root) return;
    int fd = REAL(open)(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return;
    void *page = mmap(NULL, CONTROL_BYTES, PROT_READ, MAP_SHARED, fd, 0);
    close(fd);
    if (page != MAP_FAILED) control = page;
}

static int number_of(const char *effect) {
    if (!strcmp(effect, "EIO")) return EIO;
    if (!strcmp(effect, "EMFILE")) return EMFILE;
    if (!strcmp(effect, "EROFS")) return EROFS;
    if (!strcmp(effect, "ENOSPC")) return ENOSPC;
    if (!strcmp(effect, "EDQUOT")) return EDQUOT;
    return 0;
}

// Returns the error number with which `operation` on the file at `path` must fail, or 0. Waits if a rule sets a delay.
static int fault(const char *operation, const char *path) {
    if (!control || !control[0] || strncmp(path, root, strlen(root))) return 0;
    char rules[CONTROL_BYTES + 1], *rest = rules, *line;
    memcpy(rules, control, CONTROL_BYTES);
    rules[CONTROL_BYTES] = 0;
    while ((line = strsep(&rest, "\n"))) {
        char name[16], effect[16], part[256];
        if (sscanf(line, "%15s %15s %255s", name, effect, part) != 3) continue;
        if (strcmp(name, operation) || !strstr(path + strlen(root), part)) continue;
        if (number_of(effect)) return number_of(effect);
        usleep(atoi(effect) * 1000);
    }
    return 0;
}

static int fault_of(const char *operation, int fd) {
    if (!control || !control[0]) return 0;
    int before = errno;
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    errno = before;
    if (length < 0) return 0;
    path[length] = 0;
    return fault(operation, path);
}

static int fault_at_open(const char *path, int flags) {
    int number = fault("open", path);
    int writes = (flags & O_ACCMODE) != O_RDONLY || (flags & O_CREAT);
    return number || !writes ? number : fault("create", path);
}

#define FAIL_IF(number)    \
    do {                   \
        int e = (number);  \
        if (e) {           \
            errno = e;     \
            return -1;     \
        }                  \
    } while (0)

#define OPEN(name)                                       \
    int name(const char *path, int flags, ...) {         \
        va_list list;                                    \
        va_start(list, flags);                           \
        mode_t mode = va_arg(list, mode_t);              \
        va_end(list);                                    \
        FAIL_IF(fault_at_open(path, flags));             \
        return REAL(name)(path, flags, mode);            \
    }
OPEN(open)
OPEN(open64)

#define OPENAT(name)                                        \
    int name(int at, const char *path, int flags, ...) {    \
        va_list list;                                       \
        va_start(list, flags);                              \
        mode_t mode = va_arg(list, mode_t);                 \
        va_end(list);                                       \
        FAIL_IF(fault_at_open(path, flags));                \
        return REAL(name)(at, path, flags, mode);           \
    }
OPENAT(openat)
OPENAT(openat64)

ssize_t read(int fd, void *to, size_t count) {
    FAIL_IF(fault_of("read", fd));
    return REAL(read)(fd, to, count);
}

ssize_t pread(int fd, void *to, size_t count, off_t at) {
    FAIL_IF(fault_of("read", fd));
    return REAL(pread)(fd, to, count, at);
}

ssize_t pread64(int fd, void *to, size_t count, off64_t at) {
    FAIL_IF(fault_of("read", fd));
    return REAL(pread64)(fd, to, count, at);
}

ssize_t write(int fd, const void *from, size_t count) {
    FAIL_IF(fault_of("write", fd));
    return REAL(write)(fd, from, count);
}

ssize_t pwrite(int fd, const void *from, size_t count, off_t at) {
    FAIL_IF(fault_of("write", fd));
    return REAL(pwrite)(fd, from, count, at);
}

ssize_t pwrite64(int fd, const void *from, size_t count, off64_t at) {
    FAIL_IF(fault_of("write", fd));
    return REAL(pwrite64)(fd, from, count, at);
}

int fsync(int fd) {
    FAIL_IF(fault_of("sync", fd));
    return REAL(fsync)(fd);
}

int fdatasync(int fd) {
    FAIL_IF(fault_of("sync", fd));
    return REAL(fdatasync)(fd);
}
