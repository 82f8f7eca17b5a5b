/* Delays the syncs of a process by 0.8 s if its arguments contain the text in the file named by SLOW_PROCESSES. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { TEXT_MAX = 1024 };

static size_t read_file(const char *path, char *text) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return 0;
    ssize_t length = read(file, text, TEXT_MAX);
    close(file);
    return length < 0 ? 0 : length;
}

static int delayed(long call, int file) {
    char wanted[TEXT_MAX], arguments[TEXT_MAX];
    size_t length = read_file(getenv("SLOW_PROCESSES"), wanted);
    if (length && memmem(arguments, read_file("/proc/self/cmdline", arguments), wanted, length)) usleep(800000);
    return syscall(call, file);
}

int fsync(int file) { return delayed(SYS_fsync, file); }
int fdatasync(int file) { return delayed(SYS_fdatasync, file); }
