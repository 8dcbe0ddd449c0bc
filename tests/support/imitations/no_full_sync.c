/* For LD_PRELOAD: a file system that refuses the sync that we try first, and has only fsync. On macOS the
 * first is F_FULLFSYNC. The process aborts if a refused sync is not followed by an fsync of the same file. */

#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static __thread int refused = -1;

int fdatasync(int file) {
    if (refused >= 0) abort();
    refused = file;
    errno = ENOTTY;
    return -1;
}

int fsync(int file) {
    if (file == refused) refused = -1;
    return syscall(SYS_fsync, file);
}
