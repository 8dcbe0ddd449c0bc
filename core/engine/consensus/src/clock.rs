//! [`Clock`]: the source of log timestamps. It need not be monotonic, because the apply thread
//! never lets log time go backwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use quorumlite_base::env;

/// A leader whose clock is further ahead than this uses the time of the others.
const TOLERANCE: Duration = Duration::from_secs(600);

/// This node's wall clock.
#[derive(Debug, Clone, Default)]
pub struct Clock {
    /// An artificial offset for tests.
    ahead_us: i64,
    /// The offset from the median of all members, if it exceeds the tolerance.
    excess_us: Arc<AtomicI64>,
    /// The offset from the only responding member, if it exceeds the tolerance.
    apart_us: Arc<AtomicI64>,
    /// There is no third member.
    are_two: Arc<AtomicBool>,
}

impl Clock {
    pub(crate) fn ahead_by(microseconds: Option<i64>) -> Clock {
        Clock { ahead_us: microseconds.unwrap_or(0), ..Clock::default() }
    }

    /// Microseconds since 1970 (UTC).
    pub fn now_us(&self) -> i64 {
        let now = env::wall_clock()
            .duration_since(UNIX_EPOCH)
            .ok()
            .and_then(|d| i64::try_from(d.as_micros()).ok())
            .unwrap_or(0);
        now.saturating_add(self.ahead_us)
    }

    /// The timestamp for a command: this clock, or the median if this clock is far ahead.
    /// `recorded_us` is the time of the last command.
    ///
    /// Two members have no majority. An early clock does harm only until it is fixed, but a future
    /// timestamp does harm until it is reached. So the earlier clock wins, unless it is behind the
    /// last command, as on a machine without a hardware clock.
    pub fn stamp_us(&self, recorded_us: i64) -> i64 {
        let now = self.now_us();
        let others = now.saturating_sub(self.apart_us.load(Ordering::Relaxed));
        let is_plausible =
            recorded_us > 0 && others >= recorded_us.saturating_sub(TOLERANCE.as_micros() as i64);
        if others < now && is_plausible && self.are_two.load(Ordering::Relaxed) {
            return others;
        }
        now.saturating_sub(self.excess_us.load(Ordering::Relaxed))
    }

    /// Updates the skew. `others` holds how far each responding member is ahead, in microseconds.
    /// `members` includes this node.
    pub fn compare(&self, mut others: Vec<i64>, members: usize) {
        self.are_two.store(members == 2, Ordering::Relaxed);
        let tolerance = TOLERANCE.as_micros() as i64;
        let apart = match others[..] {
            [other] if other.saturating_abs() > tolerance => other.saturating_neg(),
            _ => 0,
        };
        self.apart_us.store(apart, Ordering::Relaxed);
        others.push(0);
        others.sort_unstable();
        // Use the upper median, because half is not a majority.
        let median = others.get(others.len() / 2).copied().unwrap_or(0);
        let too_far = median.saturating_neg() > tolerance;
        let excess = if too_far { median.saturating_neg() } else { 0 };
        if (self.excess_us.swap(excess, Ordering::Relaxed) == 0) == too_far {
            tracing::warn!(excess, "changed the correction of this node's clock");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_US: i64 = 3_600_000_000;

    #[test]
    fn a_fast_clock_is_corrected_by_the_majority() {
        // The others' offsets, and whether this clock is used unchanged. The last command is two
        // hours old.
        for (others, kept) in [
            (vec![], true),
            (vec![1_000_000], true),
            (vec![HOUR_US], true),
            (vec![-HOUR_US], false),
            (vec![-3 * HOUR_US], true),
            (vec![i64::MIN], true),
            (vec![-HOUR_US, -HOUR_US], false),
            (vec![-HOUR_US, 0], true),
            (vec![HOUR_US, HOUR_US], true),
            (vec![-HOUR_US, -HOUR_US, 0], true),
        ] {
            let clock = Clock::ahead_by(None);
            clock.compare(others.clone(), others.len() + 1);
            let recorded = clock.now_us() - 2 * HOUR_US;
            let is_kept = || clock.now_us() - clock.stamp_us(recorded) < HOUR_US / 2;
            assert_eq!(is_kept(), kept, "{others:?}");
            clock.compare(vec![0, 0], 3);
            assert!(is_kept(), "{others:?}");
        }
        // The earlier clock does not win if a third member is down or nothing was written yet.
        let clock = Clock::ahead_by(None);
        for (members, recorded) in [(3, clock.now_us() - 2 * HOUR_US), (2, 0)] {
            clock.compare(vec![-HOUR_US], members);
            assert!(clock.now_us() - clock.stamp_us(recorded) < HOUR_US / 2, "{members}");
        }
    }
}
