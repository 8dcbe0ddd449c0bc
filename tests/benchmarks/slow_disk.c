// An LD_PRELOAD library that adds SYNC_DELAY_US microseconds to every libc sync. Delays in
// different threads overlap, as on network storage.
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec delay;

[[gnu::constructor]] static void read_delay() {
    const char *text = getenv("SYNC_DELAY_US");
    long us = text ? atol(text) : 0;
    delay = (struct timespec){us / 1000000, us % 1000000 * 1000};
}

static void wait_for_disk() {
    struct timespec left = delay;
    while (clock_nanosleep(CLOCK_MONOTONIC, 0, &left, &left) == EINTR) {
    }
}

int fsync(int file) {
    wait_for_disk();
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    wait_for_disk();
    return syscall(SYS_fdatasync, file);
}

// hiqlite's log is a mapped file.
int msync(void *start, size_t length, int flags) {
    if (flags & MS_SYNC) wait_for_disk();
    return syscall(SYS_msync, start, length, flags);
}
