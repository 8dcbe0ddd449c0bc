//! [`LockDelays`]: keeps a slow node from holding the write lock while it catches up.
//!
//! A holder must first apply all earlier writes, and other nodes wait meanwhile. So it returns a
//! lock that it cannot use soon, and asks again only when it has caught up. It also spaces its
//! requests, so that its delays take at most a twentieth of the cluster's time.

use std::time::{Duration, Instant};

/// A healthy node catches up within this time, which is therefore not counted.
const NORMAL_DELAY: Duration = Duration::from_millis(50);
/// A holder may keep other nodes waiting for this much longer.
const MAX_EXTRA_DELAY: Duration = Duration::from_millis(100);
/// A request's time in the queue, divided by this, is also normal: where every commit is slow, so
/// is catching up.
const QUEUE_DIVISOR: u32 = 8;
/// Each unit of delay costs this many units of pause.
const PAUSE_FACTOR: u32 = 30;
/// This much pause is waived, so that an isolated delay costs a healthy node nothing.
const WAIVED_PAUSE: Duration = MAX_EXTRA_DELAY.saturating_mul(PAUSE_FACTOR);

/// The delays that this node has caused as a holder.
#[derive(Default, Clone, Copy)]
pub(super) struct LockDelays {
    /// The index for which other nodes last had to wait.
    pub missed_index: u64,
    /// When all delays so far are paid for: the state of a leaky bucket.
    paid_at: Option<Instant>,
}

impl LockDelays {
    /// How long a holder that was `queued` for the lock may keep others waiting.
    pub(super) fn limit(queued: Duration) -> Duration {
        NORMAL_DELAY + queued / QUEUE_DIVISOR + MAX_EXTRA_DELAY
    }

    /// Records that a holder that was `queued` has kept others waiting for `delay`.
    pub(super) fn record(&mut self, queued: Duration, delay: Duration, now: Instant) {
        let extra = (delay + MAX_EXTRA_DELAY).saturating_sub(LockDelays::limit(queued));
        let start = self.paid_at.map_or(now, |at| at.max(now));
        self.paid_at = Some(start + extra.min(MAX_EXTRA_DELAY) * PAUSE_FACTOR);
    }

    /// Whether some delay is not paid for yet.
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.paid_at.is_some_and(|at| at > now)
    }

    /// How long this node must wait before it asks for the lock again.
    pub(super) fn pause(&self, now: Instant) -> Duration {
        self.paid_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now + WAIVED_PAUSE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The share of the time that others wait if every turn of this node delays them by `ms`.
    fn share_of_delays(ms: u64) -> f64 {
        let mut delays = LockDelays::default();
        let start = Instant::now();
        let mut now = start;
        let delay = Duration::from_millis(ms);
        for _ in 0..1000 {
            now += delays.pause(now) + delay;
            delays.record(Duration::ZERO, delay, now);
        }
        (delay * 1000).div_duration_f64(now - start)
    }

    #[test]
    fn only_repeated_long_delays_cause_pauses() {
        assert_eq!(share_of_delays(50), 1.0);
        assert!(share_of_delays(80) < 0.1 && share_of_delays(150) < 0.051);
        let mut delays = LockDelays::default();
        let now = Instant::now();
        delays.record(Duration::ZERO, Duration::from_secs(60), now);
        assert_eq!(delays.pause(now), Duration::ZERO);
    }
}
