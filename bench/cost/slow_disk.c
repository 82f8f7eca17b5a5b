// A slow disk for the *.redb files of storage nodes that load this library: a read takes 1 ms, any number may be under way, and
// a page cache of 32 MiB is in front of it. The bytes come from the real file.
//
// A read with RWF_NOWAIT of a page that is not cached fails with EAGAIN and starts nothing. POSIX_FADV_WILLNEED and readahead(2)
// start a read. Written pages are cached. Mapped files and io_uring are not seen.
//
// rustix makes its system calls without libc. So a seccomp filter turns those that read at an offset into SIGSYS, and the
// handler makes them. The calls that the standard library makes are replaced as symbols, which costs less.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

enum { PAGE_BYTES = 4096, CACHE_PAGES = 8192, READ_NS = 1000000, SECOND_NS = 1000000000, FILES = 61 };
// In the fifth argument, which none of the filtered calls uses on 64 bits: the filter lets this call pass.
enum { PASS = 0x510d15c };

// The file $SLOW_DISK, which cold.py maps too.
static struct {
    _Atomic uint64_t is_slow, reads;
} *control;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct cached_page {
    ino_t file;
    off_t number;
    int64_t ready_ns;
} cache[CACHE_PAGES];

enum access { READ, TRY_READ, WRITE };

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

// The inode of a file on the slow disk; 0 for any other, and while the disk is fast.
static ino_t slow_file(int fd) {
    // Twice the inode, plus 1 for a data file.
    static _Atomic uint64_t known[FILES];
    struct stat file;
    if (!control || !control->is_slow || fstat(fd, &file) || !S_ISREG(file.st_mode)) return 0;
    uint64_t entry = known[file.st_ino % FILES];
    if (entry / 2 != file.st_ino) {
        char link[32], path[PATH_MAX];
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        ssize_t length = readlink(link, path, sizeof path);
        known[file.st_ino % FILES] = entry = 2 * file.st_ino + (length > 5 && !strncmp(path + length - 5, ".redb", 5));
    }
    return entry % 2 ? file.st_ino : 0;
}

// The time from which on all pages of the range are cached. An offset of -1 is the position of the file.
static int64_t access_pages(int fd, off_t offset, size_t bytes, enum access access) {
    ino_t file = bytes ? slow_file(fd) : 0;
    if (!file) return 0;
    if (offset == -1) offset = lseek(fd, 0, SEEK_CUR);
    int64_t arrival_ns = access == WRITE ? 0 : now_ns() + READ_NS, ready_ns = 0;
    bool has_missed = false;
    pthread_mutex_lock(&lock);
    for (off_t number = offset / PAGE_BYTES; number <= (off_t)(offset + bytes - 1) / PAGE_BYTES; number++) {
        struct cached_page *page = &cache[(file * 4099 + number) % CACHE_PAGES];
        if (page->file != file || page->number != number) {
            has_missed = true;
            if (access != TRY_READ) *page = (struct cached_page){file, number, arrival_ns};
        } else if (page->ready_ns > ready_ns) {
            ready_ns = page->ready_ns;
        }
    }
    pthread_mutex_unlock(&lock);
    if (has_missed && access == READ) control->reads++;
    return has_missed ? arrival_ns : ready_ns;
}

static void wait_for_pages(int fd, off_t offset, size_t bytes) {
    int64_t ready_ns = access_pages(fd, offset, bytes, READ);
    struct timespec ready = {ready_ns / SECOND_NS, ready_ns % SECOND_NS};
    while (ready_ns && now_ns() < ready_ns) clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &ready, NULL);
}

static size_t total_bytes(const struct iovec *parts, int count) {
    size_t bytes = 0;
    while (count-- > 0) bytes += parts[count].iov_len;
    return bytes;
}

ssize_t read(int fd, void *into, size_t bytes) {
    wait_for_pages(fd, -1, bytes);
    return syscall(SYS_read, fd, into, bytes);
}

ssize_t readv(int fd, const struct iovec *parts, int count) {
    wait_for_pages(fd, -1, total_bytes(parts, count));
    return syscall(SYS_readv, fd, parts, count);
}

ssize_t pread64(int fd, void *into, size_t bytes, off_t offset) {
    wait_for_pages(fd, offset, bytes);
    return syscall(SYS_pread64, fd, into, bytes, offset, PASS);
}

ssize_t pwrite64(int fd, const void *from, size_t bytes, off_t offset) {
    access_pages(fd, offset, bytes, WRITE);
    return syscall(SYS_pwrite64, fd, from, bytes, offset);
}

static long make_filtered_call(int call, const long arg[6]) {
    if (call == SYS_pread64) {
        wait_for_pages(arg[0], arg[3], arg[2]);
    } else if (call == SYS_preadv || call == SYS_preadv2) {
        size_t bytes = total_bytes((const struct iovec *)arg[1], arg[2]);
        if (call == SYS_preadv || !(arg[5] & RWF_NOWAIT)) {
            wait_for_pages(arg[0], arg[3], bytes);
        } else if (access_pages(arg[0], arg[3], bytes, TRY_READ) > now_ns()) {
            return -EAGAIN;
        }
    } else if (call == SYS_readahead || (int)arg[3] == POSIX_FADV_WILLNEED) {
        access_pages(arg[0], arg[1], arg[2], READ);
    }
    long result = syscall(call, arg[0], arg[1], arg[2], arg[3], PASS, arg[5]);
    return result < 0 ? -errno : result;
}

static void on_filtered_call(int signal, siginfo_t *info, void *context) {
    (void)signal;
    int saved = errno;
#if defined(__x86_64__)
    greg_t *r = ((ucontext_t *)context)->uc_mcontext.gregs;
    r[REG_RAX] = make_filtered_call(info->si_syscall, (long[]){r[REG_RDI], r[REG_RSI], r[REG_RDX], r[REG_R10], r[REG_R8], r[REG_R9]});
#elif defined(__aarch64__)
    unsigned long long *r = ((ucontext_t *)context)->uc_mcontext.regs;
    r[0] = make_filtered_call(info->si_syscall, (long[]){r[0], r[1], r[2], r[3], r[4], r[5]});
#else
#error "the slow disk knows the registers of x86-64 and AArch64 only"
#endif
    errno = saved;
}

__attribute__((constructor)) static void install(int count, char **words) {
    const char *path = getenv("SLOW_DISK");
    if (!path || count < 2 || strcmp(words[1], "storage-node")) return;
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_pread64, 4, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_preadv, 3, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_preadv2, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_readahead, 1, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fadvise64, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[4])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PASS, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    struct sigaction handler = {.sa_sigaction = on_filtered_call, .sa_flags = SA_SIGINFO};
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, open(path, O_RDWR | O_CLOEXEC), 0);
    if (control == MAP_FAILED || sigaction(SIGSYS, &handler, NULL) || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) ||
        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) {
        perror("slow disk");
        _exit(1);
    }
}
