//! The clocks, and waiting for them.

use std::time::{Duration, Instant, SystemTime};

pub(crate) use tokio::time::error::Elapsed;
use tokio::time::{Interval, MissedTickBehavior, Sleep, Timeout};

/// The monotonic clock.
#[inline]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// How long ago `earlier` was.
#[inline]
pub(crate) fn since(earlier: Instant) -> Duration {
    earlier.elapsed()
}

/// The date, which may jump either way.
#[inline]
pub(crate) fn wall_clock() -> SystemTime {
    SystemTime::now()
}

/// Ready after `duration`.
#[inline]
pub(crate) fn sleep(duration: Duration) -> Sleep {
    tokio::time::sleep(duration)
}

/// Ready at `deadline`.
#[inline]
pub(crate) fn sleep_until(deadline: Instant) -> Sleep {
    tokio::time::sleep_until(deadline.into())
}

/// `work`, given up after `bound`.
#[inline]
pub(crate) fn timeout<F: Future>(bound: Duration, work: F) -> Timeout<F> {
    tokio::time::timeout(bound, work)
}

/// `work`, given up at `deadline`.
#[inline]
pub(crate) fn timeout_at<F: Future>(deadline: Instant, work: F) -> Timeout<F> {
    tokio::time::timeout_at(deadline.into(), work)
}

/// Ticks now, and `period` after each tick that was taken: none is made up for.
pub(crate) fn interval(period: Duration) -> Interval {
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Holds the calling thread up for `duration`.
#[inline]
pub(crate) fn block_for(duration: Duration) {
    std::thread::sleep(duration);
}

/// Holds the calling thread up while others wait for its processor.
#[inline]
pub(crate) fn let_others_run() {
    std::thread::yield_now();
}

/// How long the machine has slept since it was started, which [`now`] leaves out. Zero where the system
/// does not tell, and on Windows, where [`now`] goes on meanwhile.
pub(crate) fn asleep() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    return read(libc::CLOCK_BOOTTIME).saturating_sub(read(libc::CLOCK_MONOTONIC));
    #[cfg(target_vendor = "apple")]
    return read(libc::CLOCK_MONOTONIC_RAW).saturating_sub(read(libc::CLOCK_UPTIME_RAW));
    #[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
    Duration::ZERO
}

#[cfg(any(target_os = "linux", target_os = "android", target_vendor = "apple"))]
fn read(clock: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the place is valid for the answer; an unknown clock is an error, and leaves it.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
