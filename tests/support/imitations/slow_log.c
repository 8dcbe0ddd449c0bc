/* A slow machine: each of the syncs for a new log's first entries takes 2 seconds. */
#define _GNU_SOURCE
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
    static atomic_int count;
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/log/")) {
        /* The earlier ones come before the node's deadline counts. */
        int number = ++count;
        if (number >= 5 && number <= 8) {
            sleep(2);
        }
    }
    return syscall(SYS_fdatasync, fd);
}
