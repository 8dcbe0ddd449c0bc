//! [`HolderDelays`]: takes the read lease from a member that keeps writes waiting.
//!
//! A member that lags and one that is far away look the same to the leader: they confirm a write
//! much later than the majority. A member loses its lease once writes wait for it during more than
//! a tenth of the time, or if it is late several times in a row, however rare the writes are.

use std::time::{Duration, Instant};

/// Covers scheduling and applying where the network is very fast.
const MIN_ALLOWANCE: Duration = Duration::from_millis(10);
/// Each unit of delay is forgotten after this many units of time.
const DECAY_FACTOR: u32 = 10;
/// A holder may cause this much delay at once.
const MAX_DELAY: Duration = Duration::from_millis(250);
/// A holder may be late this often in a row. Delays within the interval count as one, because a
/// short stall delays many concurrent writes.
const MAX_STREAK: u32 = 5;
const STREAK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause before the next lease doubles within this range.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(32);
/// After this long without losing its lease, a member starts again with the shortest pause.
const RESET_AFTER: Duration = Duration::from_secs(30);

/// The delays that one member has caused.
#[derive(Default)]
pub(super) struct HolderDelays {
    /// When all delays so far are forgotten: the state of a leaky bucket.
    forgotten_at: Option<Instant>,
    /// The number of delays since the last punctual write, and when the last was counted. It
    /// outlasts a pause, so that a member that is still late loses its next lease at once.
    streak: Option<(u32, Instant)>,
    /// The end and the length of the last pause.
    pause: Option<(Instant, Duration)>,
}

impl HolderDelays {
    /// How long a write normally waits for a holder, if the majority needed `commit_time` for it.
    pub(super) fn allowance(commit_time: Duration) -> Duration {
        MIN_ALLOWANCE + 2 * commit_time
    }

    /// Records that writes have waited beyond the allowance from `since` to `now`. Returns the
    /// length of the pause if that starts one.
    pub(super) fn record(&mut self, since: Instant, now: Instant) -> Option<Duration> {
        if self.is_refused(now) {
            return None;
        }
        let start = self.forgotten_at.map_or(since, |at| at.max(since));
        let forgotten_at = start + (now - since) * DECAY_FACTOR;
        let (count, counted) = self.streak.get_or_insert((1, now));
        if now >= *counted + STREAK_INTERVAL {
            *count += 1;
            *counted = now;
        }
        if forgotten_at <= now + MAX_DELAY * DECAY_FACTOR && *count <= MAX_STREAK {
            self.forgotten_at = Some(forgotten_at);
            return None;
        }
        let recent = self.pause.filter(|(end, _)| now < *end + RESET_AFTER);
        let length = recent.map_or(MIN_PAUSE, |(_, last)| MAX_PAUSE.min(2 * last));
        self.forgotten_at = None;
        self.pause = Some((now + length, length));
        Some(length)
    }

    /// Records that the member has applied a write in time.
    pub(super) fn record_punctual(&mut self) {
        self.streak = None;
    }

    /// Whether the member gets no lease now.
    pub(super) fn is_refused(&self, now: Instant) -> bool {
        self.pause.is_some_and(|(end, _)| now < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pauses, in seconds, of a holder that delays one write by `delay_ms` in every `period_ms`
    /// for two minutes. It applies other writes in time if `is_mostly_punctual`.
    fn pauses(delay_ms: u64, period_ms: usize, is_mostly_punctual: bool) -> Vec<u64> {
        let mut delays = HolderDelays::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let pauses = (0..120_000).step_by(period_ms).filter_map(|ms| {
            if is_mostly_punctual {
                delays.record_punctual();
            }
            delays.record(at(ms), at(ms + delay_ms))
        });
        pauses.map(|pause| pause.as_secs()).collect()
    }

    #[test]
    fn only_frequent_long_or_regular_delays_cause_pauses() {
        assert_eq!(pauses(90, 1000, true), [0; 0]);
        assert_eq!(pauses(40, 50, true), [1, 2, 4, 8, 16, 32, 32, 32]);
        assert_eq!(pauses(500, 50_000, true), [1, 1, 1]);
        assert_eq!(pauses(90, 2000, false), [1, 2, 4, 8, 16, 32, 32, 32]);
    }
}
