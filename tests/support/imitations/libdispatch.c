/* For LD_PRELOAD: Rust's thread parking as it is on macOS, where a forked child dies if it uses the semaphore
 * of a thread that has parked in the parent.
 *
 * On Linux, a parked thread waits for a futex whose value is -1. Mutexes and condition variables have others. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PARKED = -1, MAX_THREADS = 4096 };

/* The last futex on which each thread has parked. A thread that is waiting also has its process here. */
static struct {
    _Atomic long address;
    _Atomic pid_t waiting_in;
} parkers[MAX_THREADS];
static _Atomic int thread_count;
static __thread int slot = -1;
static __thread pid_t parked_in;

static long (*real_syscall)(long, ...);

static void crash(const char *action) {
    fprintf(stderr, "libdispatch: a forked child has %s a thread of its parent\n", action);
    abort();
}

static void begin_parking(long address) {
    if (parked_in && parked_in != getpid()) crash("parked");
    parked_in = getpid();
    if (slot < 0) slot = thread_count++;
    parkers[slot].address = address;
    parkers[slot].waiting_in = getpid();
}

static void check_waking(long address) {
    for (int at = 0; at < thread_count; at++) {
        pid_t process = parkers[at].waiting_in;
        if (parkers[at].address == address && process && process != getpid()) crash("unparked");
    }
}

long syscall(long number, ...) {
    long arguments[6];
    va_list rest;
    va_start(rest, number);
    for (int at = 0; at < 6; at++) arguments[at] = va_arg(rest, long);
    va_end(rest);
    if (!real_syscall) real_syscall = dlsym(RTLD_NEXT, "syscall");

    int operation = number == SYS_futex ? arguments[1] & FUTEX_CMD_MASK : -1;
    int parks = operation == FUTEX_WAIT_BITSET && (int)arguments[2] == PARKED;
    if (parks) begin_parking(arguments[0]);
    if (operation == FUTEX_WAKE) check_waking(arguments[0]);
    long result = real_syscall(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
    if (parks) parkers[slot].waiting_in = 0;
    return result;
}
