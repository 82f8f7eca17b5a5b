/* Makes syncs fail with EIO while the file named by FAULTS_CONTROL begins with '1', and wait while it begins with '2'. Further
 * text limits the fault to the files with that text in their path.
 * Moves the wall clock by the milliseconds in the file named by FAULTS_CLOCK, a signed number of eight bytes. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int is_named(int file, const char *part) {
    char descriptor[40];
    char path[4096] = "";
    snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", file);
    return readlink(descriptor, path, sizeof path - 1) > 0 && strstr(path, part);
}

static char fault(int synced) {
    const char *path = getenv("FAULTS_CONTROL");
    char text[64] = "";
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file >= 0) {
        if (read(file, text, sizeof text - 1) < 1) text[0] = '0';
        close(file);
    }
    return text[1] <= ' ' || is_named(synced, text + 1) ? text[0] : '0';
}

#define SYNC(name)                                              \
    int name(int file) {                                        \
        int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, #name); \
        while (fault(file) == '2') usleep(10000);               \
        if (fault(file) == '1') {                               \
            errno = EIO;                                        \
            return -1;                                          \
        }                                                       \
        return real(file);                                      \
    }

SYNC(fsync)
SYNC(fdatasync)

static volatile long *ahead;

__attribute__((constructor)) static void find_clock(void) {
    const char *path = getenv("FAULTS_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *shared = mmap(NULL, sizeof(long), PROT_READ, MAP_SHARED, file, 0);
    if (shared != MAP_FAILED) ahead = shared;
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    long failed = syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME && ahead) {
        long ns = now->tv_sec * 1000000000 + now->tv_nsec + *ahead * 1000000;
        now->tv_sec = ns / 1000000000;
        now->tv_nsec = ns % 1000000000;
    }
    return failed ? -1 : 0;
}
