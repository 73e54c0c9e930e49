/* Preloaded into a node, this adds a millisecond to each read of RocksDB, as on a disk behind a network. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int file, void *buffer, size_t count, off64_t offset) {
    usleep(1000);
    return syscall(SYS_pread64, file, buffer, count, offset);
}
