// An LD_PRELOAD library. While the file HUNG_DISK_FLAG exists, it blocks every libc write and sync
// on the file system of that file.
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static const char *flag_path = "";

[[gnu::constructor]] static void read_flag_path() {
    flag_path = getenv("HUNG_DISK_FLAG") ?: "";
}

// Returns `file` when its disk answers.
static int ready(int file) {
    int saved = errno;
    struct stat flag, own;
    while (!stat(flag_path, &flag) && !fstat(file, &own) && flag.st_dev == own.st_dev) {
        usleep(10000);
    }
    errno = saved;
    return file;
}

int fsync(int file) { return syscall(SYS_fsync, ready(file)); }

int fdatasync(int file) { return syscall(SYS_fdatasync, ready(file)); }

int ftruncate64(int file, off64_t size) { return syscall(SYS_ftruncate, ready(file), size); }

ssize_t write(int file, const void *data, size_t size) {
    return syscall(SYS_write, ready(file), data, size);
}

ssize_t writev(int file, const struct iovec *parts, int count) {
    return syscall(SYS_writev, ready(file), parts, count);
}

ssize_t pwrite64(int file, const void *data, size_t size, off64_t offset) {
    return syscall(SYS_pwrite64, ready(file), data, size, offset);
}
