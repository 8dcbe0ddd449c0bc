//! The clock and the random numbers of SQL. A statement of an optimistic transaction runs twice,
//! and gets the same ones both times.

use std::cell::RefCell;
use std::time::UNIX_EPOCH;

use quorumlite_base::env;

thread_local! {
    static ACTIVE: RefCell<Option<Recorded>> = const { RefCell::new(None) };
}

struct Recorded {
    timestamp_us: i64,
    generator: fastrand::Rng,
    /// The last result of [`next_tick`].
    tick: u64,
}

/// Runs `work`, during which `'now'` is `timestamp_us` microseconds after 1970 on this thread, and
/// [`fill_random`] follows from `seed`.
pub fn with_recorded<T>(timestamp_us: i64, seed: u64, work: impl FnOnce() -> T) -> T {
    struct Restore(Option<Recorded>);
    impl Drop for Restore {
        fn drop(&mut self) {
            ACTIVE.set(self.0.take());
        }
    }
    let recorded = Recorded { timestamp_us, generator: fastrand::Rng::with_seed(seed), tick: 0 };
    let _restore = Restore(ACTIVE.replace(Some(recorded)));
    work()
}

/// Fills `bytes` from the recorded seed, or else from the system. Returns false if that fails.
pub fn fill_random(bytes: &mut [u8]) -> bool {
    let recorded = ACTIVE
        .with_borrow_mut(|active| active.as_mut().map(|recorded| recorded.generator.fill(bytes)));
    recorded.is_some() || env::random::fill(bytes).is_ok()
}

pub(crate) fn timestamp_us() -> Option<i64> {
    ACTIVE.with_borrow(|active| active.as_ref().map(|recorded| recorded.timestamp_us))
}

/// The time since 1970 in 4,096ths of a millisecond, made to increase with each call.
pub(crate) fn next_tick() -> u64 {
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
    static LAST: AtomicU64 = AtomicU64::new(0);
    let ticks = |us: u128| (us * 4096 / 1000) as u64;
    let recorded = ACTIVE.with_borrow_mut(|active| {
        let recorded = active.as_mut()?;
        recorded.tick = ticks(recorded.timestamp_us.max(0) as u128).max(recorded.tick + 1);
        Some(recorded.tick)
    });
    recorded.unwrap_or_else(|| {
        let now =
            ticks(env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros());
        // After the clock was set back by more than a second, follow it.
        let next =
            |last: u64| if last.abs_diff(now) > ticks(1_000_000) { now } else { now.max(last + 1) };
        next(LAST.update(Relaxed, Relaxed, next))
    })
}
