//! [`Stall`]: how long the log has recently waited for its disk.

use std::time::{Duration, Instant};

/// A healthy disk finishes a write and its sync within this time.
const NORMAL_WRITE: Duration = Duration::from_millis(100);
/// The limit of [`Stall::recent`], so that a long stall is forgotten as quickly as a short one.
const MAX_RECENT: Duration = Duration::from_secs(3);

/// The delays of the log's disk at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stall {
    /// How long the current write and its sync have been running; `None` if the log is idle.
    pub current: Option<Duration>,
    /// A leaky bucket of 0 to 3 s. It fills while a write has been running for more than 100 ms,
    /// and drains at the same rate otherwise. Both one long write and a series of slow ones fill
    /// it.
    pub recent: Duration,
}

/// Measures a [`Stall`] from the start and the end of each write.
pub(super) struct StallMeter {
    is_writing: bool,
    /// When `is_writing` last changed, and [`Stall::recent`] at that time.
    changed: (Instant, Duration),
}

impl StallMeter {
    pub(super) fn new(now: Instant) -> StallMeter {
        StallMeter { is_writing: false, changed: (now, Duration::ZERO) }
    }

    pub(super) fn set_writing(&mut self, is_writing: bool, now: Instant) {
        *self = StallMeter { is_writing, changed: (now, self.at(now).recent) };
    }

    pub(super) fn at(&self, now: Instant) -> Stall {
        let (since, level) = self.changed;
        let elapsed = now.saturating_duration_since(since);
        let current = self.is_writing.then_some(elapsed);
        let stalled = current.unwrap_or_default().saturating_sub(NORMAL_WRITE);
        let recent = level.saturating_sub(elapsed - stalled) + stalled;
        Stall { current, recent: recent.min(MAX_RECENT) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The level in milliseconds after writes that each take `write` and are followed by `pause`.
    fn level_after(count: u32, write: u64, pause: u64) -> u128 {
        let mut now = Instant::now();
        let mut meter = StallMeter::new(now);
        for _ in 0..count {
            for (is_writing, ms) in [(true, write), (false, pause)] {
                meter.set_writing(is_writing, now);
                now += Duration::from_millis(ms);
            }
        }
        meter.at(now).recent.as_millis()
    }

    #[test]
    fn long_writes_and_series_of_slow_ones_raise_the_level() {
        assert_eq!(level_after(10_000, 90, 0), 0, "a busy disk is not a slow one");
        assert_eq!(level_after(1, 2100, 0), 2000);
        assert_eq!(level_after(3, 1000, 0), 2500);
        assert_eq!(level_after(100, 1000, 1000), 0, "occasional delays do not add up");
        assert_eq!(level_after(1, 3_600_000, 2500), 500);
    }
}
