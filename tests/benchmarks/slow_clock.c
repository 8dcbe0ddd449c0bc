// An LD_PRELOAD library for instructions.py that slows the monotonic clock by a factor of SLOWER,
// about callgrind's slowdown. Otherwise extra timers would fire, depending on machine load.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <time.h>

#define SLOWER 1000
#define SECOND 1000000000L

static long (*real_syscall)(long, ...);
static long start;

static long real_now() {
    struct timespec now;
    real_syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND + now.tv_nsec;
}

[[gnu::constructor]] static void begin() {
    if (real_syscall) return;
    real_syscall = dlsym(RTLD_NEXT, "syscall");
    start = real_now();
}

static long slowed(long real) { return start + (real - start) / SLOWER; }

int clock_gettime(clockid_t clock, struct timespec *time) {
    begin();
    if (clock != CLOCK_MONOTONIC) return real_syscall(SYS_clock_gettime, clock, time);
    long now = slowed(real_now());
    *time = (struct timespec){now / SECOND, now % SECOND};
    return 0;
}

// Rust's threads use deadlines on the slowed clock, which the kernel would see as past.
long syscall(long number, ...) {
    begin();
    long a[6];
    va_list given;
    va_start(given, number);
    for (int i = 0; i < 6; i++) a[i] = va_arg(given, long);
    va_end(given);
    struct timespec until;
    if (number == SYS_futex && (int)a[1] == FUTEX_WAIT_BITSET_PRIVATE && a[3]) {
        long now = real_now(), behind = now - slowed(now);
        until = *(struct timespec *)a[3];
        until.tv_nsec += behind;
        until.tv_sec += until.tv_nsec / SECOND;
        until.tv_nsec %= SECOND;
        a[3] = (long)&until;
    }
    return real_syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
