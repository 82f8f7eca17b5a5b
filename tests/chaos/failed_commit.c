/* Makes one commit of a membership file fail. The file named by COMMIT_CONTROL has three words: a text, a count and an error
 * number. After a write that contains the text, that many syncs succeed. Later ones fail until the control file is removed. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int good_syncs;
static int error_number;

static int is_membership(int file) {
    char descriptor[40];
    char path[4096] = "";
    snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", file);
    return readlink(descriptor, path, sizeof path - 1) > 0 && strstr(path, "/membership.redb");
}

ssize_t pwrite64(int file, const void *data, size_t size, off64_t at) {
    FILE *control = !error_number && is_membership(file) ? fopen(getenv("COMMIT_CONTROL"), "r") : NULL;
    if (control) {
        char text[64];
        int error;
        if (fscanf(control, "%63s %d %d", text, &good_syncs, &error) == 3 && memmem(data, size, text, strlen(text))) error_number = error;
        fclose(control);
    }
    return syscall(SYS_pwrite64, file, data, size, at);
}

int fdatasync(int file) {
    if (error_number && is_membership(file)) {
        if (access(getenv("COMMIT_CONTROL"), F_OK)) error_number = 0;
        else if (good_syncs-- <= 0) return errno = error_number, -1;
    }
    return syscall(SYS_fdatasync, file);
}
