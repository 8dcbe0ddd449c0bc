//! Lets a follower tell, on its own clock, when the leader sent a message.
//!
//! A message may wait in a socket for seconds. So each response carries the follower's timestamp,
//! and the leader echoes the latest one with the time that it held it, like RTCP (RFC 3550, 6.4.1).
//! Their sum precedes the send time by the latency of that response, and is never later.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;

use crate::proto;

/// Older timestamps are not echoed, because clocks drift.
const MAX_HOLD: Duration = Duration::from_secs(10);

/// The clock of a follower, in microseconds.
pub(crate) struct FollowerClock {
    origin: Instant,
    /// A random offset, which invalidates the timestamps of earlier processes.
    first: u64,
}

impl FollowerClock {
    pub(crate) fn new() -> FollowerClock {
        FollowerClock { origin: env::now(), first: env::random::u64().unwrap_or_default() }
    }

    pub(crate) fn now(&self) -> u64 {
        self.first.wrapping_add(env::since(self.origin).as_micros() as u64)
    }

    /// A lower bound on the send time, or `None` if unknown. A message without an echo counts as
    /// new.
    pub(crate) fn sent(&self, echo: Option<proto::TimestampEcho>) -> Option<Instant> {
        let now = env::now();
        let Some(proto::TimestampEcho { timestamp, held_us }) = echo else { return Some(now) };
        let stamped = Duration::from_micros(timestamp?.wrapping_sub(self.first));
        let stamped = self.origin.checked_add(stamped).filter(|at| *at <= now)?;
        Some(now.min(stamped + Duration::from_micros(held_us).min(MAX_HOLD)))
    }
}

/// The leader's copy of one follower's latest timestamp.
#[derive(Default)]
pub(crate) struct TimestampEcho(Mutex<Option<(u64, Instant)>>);

impl TimestampEcho {
    /// Stores the timestamp of a response.
    pub(crate) fn record(&self, timestamp: Option<u64>) {
        *self.0.lock() = timestamp.map(|timestamp| (timestamp, env::now()));
    }

    /// The echo for a message sent now.
    pub(crate) fn to_proto(&self) -> proto::TimestampEcho {
        let last = self.0.lock().map(|(timestamp, at)| (timestamp, env::since(at)));
        let last = last.filter(|(_, held)| *held < MAX_HOLD);
        proto::TimestampEcho {
            timestamp: last.map(|(timestamp, _)| timestamp),
            held_us: last.map_or(0, |(_, held)| held.as_micros() as u64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_age_of_a_message_counts_from_its_send_time() {
        let follower_clock = FollowerClock { origin: env::now() - 8 * SECOND, first: u64::MAX - 5 };
        let after_one_second = Some(follower_clock.first.wrapping_add(1_000_000));
        let sent = |timestamp, held_us| {
            follower_clock.sent(Some(proto::TimestampEcho { timestamp, held_us }))
        };
        assert_eq!(sent(after_one_second, 2_000_000), Some(follower_clock.origin + 3 * SECOND));
        assert!(sent(after_one_second, u64::MAX).unwrap() <= env::now());
        assert_eq!(sent(None, 0), None, "the leader has had no answer yet");
        assert_eq!(sent(Some(follower_clock.first - 1), 0), None, "of another process");
        assert_eq!(sent(Some(1 << 40), 0), None, "not made yet");
        let before = env::now();
        assert!(follower_clock.sent(None).unwrap() >= before);
    }

    #[test]
    fn a_timestamp_is_echoed_with_its_hold_time_until_it_expires() {
        let follower_clock = FollowerClock::new();
        let echo = TimestampEcho::default();
        assert_eq!(echo.to_proto().timestamp, None);
        echo.record(Some(follower_clock.now()));
        assert!(follower_clock.sent(Some(echo.to_proto())).is_some());
        *echo.0.lock() = Some((7, env::now() - SECOND));
        assert!(matches!(
            echo.to_proto(),
            proto::TimestampEcho { timestamp: Some(7), held_us: 1_000_000.. }
        ));
        *echo.0.lock() = Some((7, env::now() - MAX_HOLD));
        assert_eq!(echo.to_proto().timestamp, None);
    }
}
