/* Makes a volume fail with EIO. The file named by VOLUME_CONTROL has two numbers of eight bytes. While the first is not 0,
 * reads, writes and syncs of all files below VOLUME_PATH fail. The second is the inode of one file whose reads always fail. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static volatile unsigned long *control;
static const char *volume;

__attribute__((constructor)) static void map_control(void) {
    int file = open(getenv("VOLUME_CONTROL"), O_RDONLY | O_CLOEXEC);
    volume = getenv("VOLUME_PATH");
    control = mmap(NULL, 2 * sizeof(long), PROT_READ, MAP_SHARED, file, 0);
    close(file);
}

static int fails(int file, int is_read) {
    if (!control || (!control[0] && !control[1])) return 0;
    char descriptor[40];
    char path[4096] = "";
    struct stat status;
    snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", file);
    if (readlink(descriptor, path, sizeof path - 1) < 0 || strncmp(path, volume, strlen(volume))) return 0;
    return control[0] || (is_read && !fstat(file, &status) && status.st_ino == control[1]);
}

#define CALL(name, is_read, ...) (fails(file, is_read) ? (errno = EIO, -1) : syscall(SYS_##name, __VA_ARGS__))

ssize_t read(int file, void *data, size_t size) { return CALL(read, 1, file, data, size); }
ssize_t pread64(int file, void *data, size_t size, off64_t at) { return CALL(pread64, 1, file, data, size, at); }
ssize_t write(int file, const void *data, size_t size) { return CALL(write, 0, file, data, size); }
ssize_t pwrite64(int file, const void *data, size_t size, off64_t at) { return CALL(pwrite64, 0, file, data, size, at); }
int fsync(int file) { return CALL(fsync, 0, file); }
int fdatasync(int file) { return CALL(fdatasync, 0, file); }
