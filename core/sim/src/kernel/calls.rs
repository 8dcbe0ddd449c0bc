//! Intercepts the C library's functions for time, randomness, thread creation and waiting. Threads
//! outside the simulation get the real functions.
//!
//! SAFETY of all: each has the signature of the function of its name, and uses its arguments as
//! that one would. (`syscall` takes variable arguments; on x86-64 and aarch64 they are passed where
//! these are.)

use std::ffi::{c_int, c_long, c_uint, c_void};
use std::ptr::null_mut;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};
use std::time::Duration;

use libc::{clockid_t, pthread_attr_t, pthread_t, timespec, timeval};

use super::native::{find, real, real_syscall};
use super::scheduler::{self, Thread, is_simulated};

fn fail(error: c_int) -> c_long {
    // SAFETY: the pointer refers to this thread's errno.
    unsafe { *libc::__errno_location() = error };
    -1
}

fn duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// How long it is until the caller's monotonic clock shows `time`.
fn until(time: Duration) -> Duration {
    let (clocks, now) = scheduler::clocks();
    time.saturating_sub(clocks.monotonic(now))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    // SAFETY: see the top of the file.
    unsafe {
        match number {
            libc::SYS_futex if is_simulated() => {
                futex(AtomicU32::from_ptr(a as _), b as c_int, c as u32, d as _)
            }
            libc::SYS_getrandom if is_simulated() => getrandom(a as _, b as usize, 0) as c_long,
            _ => real_syscall()(number, a, b, c, d, e, f),
        }
    }
}

/// # Safety
/// If `operation` waits, `time` must be null or valid.
unsafe fn futex(word: &AtomicU32, operation: c_int, value: u32, time: *const timespec) -> c_long {
    let address = word.as_ptr().addr();
    // SAFETY: as the caller promises.
    let time = || unsafe { time.as_ref() }.map(duration);
    let span = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAKE => return scheduler::wake(address, value as usize) as c_long,
        libc::FUTEX_WAIT => time(),
        libc::FUTEX_WAIT_BITSET => time().map(until),
        other => panic!("the futex operation {other} is not simulated"),
    };
    if word.load(Ordering::Relaxed) != value {
        return fail(libc::EAGAIN);
    }
    if scheduler::wait(address, span) { 0 } else { fail(libc::ETIMEDOUT) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(bytes: *mut u8, len: usize, flags: c_uint) -> isize {
    if !is_simulated() {
        // SAFETY: see the top of the file.
        return unsafe { real_syscall()(libc::SYS_getrandom, bytes, len, flags) } as isize;
    }
    for i in 0..len {
        // SAFETY: see the top of the file.
        unsafe { bytes.add(i).write(scheduler::with_random(|random| random.u8(..))) };
    }
    len as isize
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    if !is_simulated() {
        // SAFETY: see the top of the file.
        return unsafe {
            real!(c"clock_gettime": unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int)(
                clock, time,
            )
        };
    }
    let (clocks, now) = scheduler::read_clocks();
    let shown = match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => clocks.wall(now),
        // Computing takes no time. Negative clocks are those of other threads.
        libc::CLOCK_THREAD_CPUTIME_ID | libc::CLOCK_PROCESS_CPUTIME_ID | ..0 => Duration::ZERO,
        libc::CLOCK_BOOTTIME => clocks.since_boot(now),
        _ => clocks.monotonic(now),
    };
    let shown = timespec { tv_sec: shown.as_secs() as _, tv_nsec: shown.subsec_nanos().into() };
    // SAFETY: see the top of the file.
    unsafe { time.write(shown) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gettimeofday(time: *mut timeval, _zone: *mut c_void) -> c_int {
    let mut now = timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: see the top of the file.
    unsafe {
        clock_gettime(libc::CLOCK_REALTIME, &raw mut now);
        time.write(timeval { tv_sec: now.tv_sec, tv_usec: now.tv_nsec / 1000 });
    }
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    type Real = unsafe extern "C" fn(clockid_t, c_int, *const timespec, *mut timespec) -> c_int;
    if !is_simulated() {
        // SAFETY: see the top of the file.
        return unsafe { real!(c"clock_nanosleep": Real)(clock, flags, time, left) };
    }
    // SAFETY: see the top of the file.
    let time = duration(unsafe { &*time });
    scheduler::wait(0, Some(if flags & libc::TIMER_ABSTIME == 0 { time } else { until(time) }));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    // SAFETY: see the top of the file.
    match unsafe { clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left) } {
        0 => 0,
        error => fail(error) as c_int,
    }
}

#[unsafe(no_mangle)]
extern "C" fn sched_yield() -> c_int {
    if !is_simulated() {
        // SAFETY: no preconditions.
        return unsafe { real_syscall()(libc::SYS_sched_yield) } as c_int;
    }
    scheduler::yield_now();
    0
}

/// A fixed PID: nodes write it to their lock files, so its length would affect torn writes.
#[unsafe(no_mangle)]
extern "C" fn getpid() -> libc::pid_t {
    if is_simulated() {
        return 10_000;
    }
    // SAFETY: no preconditions.
    let real = unsafe { real_syscall()(libc::SYS_getpid) };
    real as libc::pid_t
}

type Main = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

struct Start {
    thread: &'static Thread,
    main: Main,
    argument: *mut c_void,
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    handle: *mut pthread_t,
    attributes: *const pthread_attr_t,
    main: Main,
    argument: *mut c_void,
) -> c_int {
    type Real =
        unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Main, *mut c_void) -> c_int;
    // SAFETY: see the top of the file; `thread_main` is given the `Start` that it expects.
    unsafe {
        let real = real!(c"pthread_create": Real);
        if !is_simulated() {
            return real(handle, attributes, main, argument);
        }
        let thread = scheduler::new_thread();
        let start = Box::into_raw(Box::new(Start { thread, main, argument }));
        let error = real(handle, attributes, thread_main, start.cast());
        assert_eq!(error, 0, "cannot create a thread");
        scheduler::started(thread, *handle);
    }
    0
}

/// # Safety
/// `start` is a boxed [`Start`].
unsafe extern "C" fn thread_main(start: *mut c_void) -> *mut c_void {
    // SAFETY: guaranteed by the caller. The key's value is never dereferenced.
    unsafe {
        scheduler::begin((*start.cast::<Start>()).thread);
        let start = Box::from_raw(start.cast::<Start>());
        libc::pthread_setspecific(exit_key(), std::ptr::without_provenance(1));
        (start.main)(start.argument)
    }
}

/// A thread stays scheduled until its thread-local destructors have run. The C library runs key
/// destructors in four rounds, so this key re-arms itself until the last.
fn exit_key() -> libc::pthread_key_t {
    unsafe extern "C" fn again(round: *mut c_void) {
        if round.addr() == 4 {
            return scheduler::end();
        }
        let next = std::ptr::without_provenance(round.addr() + 1);
        // SAFETY: the key exists.
        unsafe { libc::pthread_setspecific(exit_key(), next) };
    }
    static KEY: OnceLock<libc::pthread_key_t> = OnceLock::new();
    *KEY.get_or_init(|| {
        let mut key = 0;
        // SAFETY: the output pointer is valid for writes.
        unsafe { libc::pthread_key_create(&raw mut key, Some(again)) };
        key
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
    if is_simulated() {
        scheduler::join(handle);
    }
    type Real = unsafe extern "C" fn(pthread_t, *mut *mut c_void) -> c_int;
    // SAFETY: see the top of the file.
    unsafe { real!(c"pthread_join": Real)(handle, result) }
}
