//! Clocks, sleeps and timeouts.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::time::{Duration, Instant, SystemTime};

pub use tokio::time::error::Elapsed;
use tokio::time::{Interval, MissedTickBehavior, Sleep, Timeout};

/// The monotonic clock.
#[inline]
pub fn now() -> Instant {
    Instant::now()
}

/// How long ago `earlier` was.
#[inline]
pub fn since(earlier: Instant) -> Duration {
    earlier.elapsed()
}

/// The wall clock, which may jump in either direction.
#[inline]
pub fn wall_clock() -> SystemTime {
    SystemTime::now()
}

/// Ready after `duration`.
#[inline]
pub fn sleep(duration: Duration) -> Sleep {
    tokio::time::sleep(duration)
}

/// Ready at `deadline`.
#[inline]
pub fn sleep_until(deadline: Instant) -> Sleep {
    tokio::time::sleep_until(deadline.into())
}

/// A delay between half of `at_most` and `at_most` that ends on a whole wall-clock second, or on a
/// multiple of `at_most` if that is shorter. Periodic timers then fire together and wake the
/// machine only once.
pub fn coalesced_delay(at_most: Duration) -> Duration {
    coalesced_delay_at(
        wall_clock().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default(),
        at_most,
    )
}

fn coalesced_delay_at(date: Duration, at_most: Duration) -> Duration {
    let step = at_most.min(Duration::from_secs(1)).as_nanos().max(1);
    let beyond = Duration::from_nanos((date.saturating_add(at_most).as_nanos() % step) as u64);
    // The lower bound is needed because the wall clock may stand still.
    (at_most - beyond).max(at_most / 2)
}

/// Runs `work` for at most `bound`.
#[inline]
pub fn timeout<F: Future>(bound: Duration, work: F) -> Timeout<F> {
    tokio::time::timeout(bound, work)
}

/// Runs `work` until `deadline` at the latest.
#[inline]
pub fn timeout_at<F: Future>(deadline: Instant, work: F) -> Timeout<F> {
    tokio::time::timeout_at(deadline.into(), work)
}

/// Ticks now and then every `period`, without catching up on missed ticks.
pub fn interval(period: Duration) -> Interval {
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Blocks the calling thread for `duration`.
#[inline]
pub fn block_for(duration: Duration) {
    std::thread::sleep(duration);
}

/// Yields the CPU to other runnable threads.
#[inline]
pub(crate) fn yield_cpu() {
    std::thread::yield_now();
}

/// Total time that the machine has been suspended since boot, which [`now`] excludes. Zero if
/// unknown, and on Windows, where [`now`] includes it.
pub fn suspended_time() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    return read(libc::CLOCK_BOOTTIME).saturating_sub(read(libc::CLOCK_MONOTONIC));
    #[cfg(target_vendor = "apple")]
    return read(libc::CLOCK_MONOTONIC_RAW).saturating_sub(read(libc::CLOCK_UPTIME_RAW));
    #[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
    Duration::ZERO
}

/// The time since the machine booted, including suspension. All its processes read the same value.
#[inline]
pub fn time_since_boot() -> Duration {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    return read(libc::CLOCK_BOOTTIME);
    #[cfg(target_vendor = "apple")]
    return read(libc::CLOCK_MONOTONIC_RAW);
    #[cfg(all(
        unix,
        not(any(target_os = "linux", target_os = "android", target_vendor = "apple"))
    ))]
    return read(libc::CLOCK_MONOTONIC);
    // This clock advances in steps of up to 16 ms.
    #[cfg(windows)]
    // SAFETY: the function has no preconditions.
    Duration::from_millis(unsafe {
        windows_sys::Win32::System::SystemInformation::GetTickCount64()
    })
}

#[cfg(unix)]
fn read(clock: libc::clockid_t) -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is writable; an unknown clock returns an error and leaves it unchanged.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// The cap on timeouts: adding it to an `Instant` cannot overflow.
pub const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_coalesce_and_never_exceed_the_requested_time() {
        for period in [200, 2_000, 5_000].map(Duration::from_millis) {
            for begin in
                (0..1_000).map(|i| Duration::from_micros(1_700_000_000_000_000 + i * 1_013))
            {
                let first = coalesced_delay_at(begin, period);
                let second = coalesced_delay_at(begin + first, period);
                assert!([first, second].iter().all(|wait| (period / 2..=period).contains(wait)));
                let end = (begin + first + second).as_micros();
                assert_eq!(end % period.as_micros().min(1_000_000), 0, "{period:?} from {begin:?}");
            }
        }
        assert_eq!(coalesced_delay_at(Duration::from_secs(1), Duration::ZERO), Duration::ZERO);
    }
}
