// Adds 5 ms to every sync of a process that preloads this library.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

enum { SYNC_US = 5000 };

int fsync(int fd) {
    usleep(SYNC_US);
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    usleep(SYNC_US);
    return syscall(SYS_fdatasync, fd);
}
