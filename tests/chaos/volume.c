/* Makes a volume fail with EIO. The file named by VOLUME_CONTROL has four numbers of eight bytes. While the first is not 0,
 * reads, writes and syncs of all files below VOLUME_PATH fail. The second is the inode of one file whose reads always fail.
 * The third is a fault of the records: of every fourth block of the data file, and of the whole log. It hits the hosts
 * whose bits are set in the fourth; the folder of host K is VOLUME_PATH/K. With bit 0, it hits their membership files too. */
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
    control = mmap(NULL, 4 * sizeof(long), PROT_READ, MAP_SHARED, file, 0);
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

enum { NONE, ERROR, SHORT, ZEROS, HANG };

static int fault_of_records(int file, off64_t at, size_t size) {
    if (!control || !control[2]) return NONE;
    char descriptor[40];
    char path[4096] = "";
    snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", file);
    if (readlink(descriptor, path, sizeof path - 1) < 0 || strncmp(path, volume, strlen(volume))) return NONE;
    if (!(control[3] >> atoi(path + strlen(volume) + 1) & 1)) return NONE;
    int is_hit = strstr(path, "/records.log.") != NULL;
    int is_paged = strstr(path, "/records.redb") || (control[3] & 1 && strstr(path, "/membership.redb"));
    for (off64_t block = at / 4096; block * 4096 < at + (off64_t)size; block++) is_hit |= block % 4 == 2 && is_paged;
    return is_hit ? control[2] : NONE;
}

#define CALL(name, is_read, ...) (fails(file, is_read) ? (errno = EIO, -1) : syscall(SYS_##name, __VA_ARGS__))

ssize_t write(int file, const void *data, size_t size) { return CALL(write, 0, file, data, size); }
ssize_t pwrite64(int file, const void *data, size_t size, off64_t at) { return CALL(pwrite64, 0, file, data, size, at); }
int fsync(int file) { return CALL(fsync, 0, file); }
int fdatasync(int file) { return CALL(fdatasync, 0, file); }

ssize_t pread64(int file, void *data, size_t size, off64_t at) {
    int fault = fault_of_records(file, at, size);
    if (fault == ERROR) return errno = EIO, -1;
    if (fault == SHORT) return 0;
    while (fault == HANG && control[2] == HANG) usleep(50000);
    ssize_t done = CALL(pread64, 1, file, data, size, at);
    if (fault == ZEROS && done > 0) memset(data, 0, done);
    return done;
}

ssize_t read(int file, void *data, size_t size) {
    off64_t at = control && control[2] ? lseek64(file, 0, SEEK_CUR) : -1;
    if (at < 0 || !fault_of_records(file, at, size)) return CALL(read, 1, file, data, size);
    ssize_t done = pread64(file, data, size, at);
    if (done > 0) lseek64(file, done, SEEK_CUR);
    return done;
}
