//! [`Pace`]: sizes the responses of transfers so that they arrive in time on any supported link.
//!
//! The receiver's timeout is fixed, so that it soon gives up a source that hangs. So is the time
//! for which a source keeps a snapshot between two requests. The transfers that share a link
//! therefore ask, in all, for no more than it has just carried, or than the slowest link would
//! have.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;

/// The bytes that may be requested at once from a link of which nothing is known.
pub(super) const MIN_WINDOW: usize = 64 << 10;
/// A measurement of the link begins again after this long.
const PERIOD: Duration = Duration::from_secs(10);

/// Shared by the transfers that use one link.
pub(super) struct Pace {
    /// The most transfers that run at once.
    concurrency: usize,
    state: Mutex<State>,
}

struct State {
    /// The transfers that are running or waiting.
    unfinished: usize,
    /// When the measurement began.
    since: Instant,
    /// The bytes of pages that were both requested and received since then.
    carried: usize,
}

impl Pace {
    /// For a number of `transfers`, of which `concurrency` run at once.
    pub(super) fn new(transfers: usize, concurrency: usize) -> Pace {
        let state = State { unfinished: transfers, since: env::now(), carried: 0 };
        Pace { concurrency, state: Mutex::new(state) }
    }

    /// For a transfer that has the link to itself.
    pub(super) fn single() -> Pace {
        Pace::new(1, 1)
    }

    /// The bytes of pages that a request may ask for at `now`.
    pub(super) fn allowance(&self, now: Instant) -> usize {
        let mut state = self.state.lock();
        if now > state.since + PERIOD {
            state.since = now;
            state.carried = 0;
        }
        let running = state.unfinished.clamp(1, self.concurrency);
        state.carried.max(MIN_WINDOW) / running
    }

    /// Records that a request which was sent at `sent` has brought `bytes` of pages.
    pub(super) fn record(&self, sent: Instant, bytes: usize) {
        let mut state = self.state.lock();
        if sent >= state.since {
            state.carried = state.carried.saturating_add(bytes);
        }
    }

    /// Records the end of a transfer, whose share goes to the others.
    pub(super) fn finish_transfer(&self) {
        self.state.lock().unfinished -= 1;
    }
}

#[cfg(test)]
mod tests {
    use quorumlite_pages::{PAGES_PER_REQUEST, RESPONSE_BYTES};

    use super::*;
    use crate::snapshot::images::IDLE_TIMEOUT;
    use crate::snapshot::source::FETCH_TIMEOUT;
    use crate::timing::transfer_time;

    #[test]
    fn a_response_arrives_within_the_idle_timeout_on_the_slowest_link() {
        let pace = Pace::single();
        let mut now = env::now();
        for _ in 0..100 {
            let bytes = pace.allowance(now);
            let exchange = transfer_time(PAGES_PER_REQUEST * size_of::<u64>() + bytes);
            assert!(exchange < IDLE_TIMEOUT.min(FETCH_TIMEOUT) / 3 * 2, "{bytes} bytes");
            pace.record(now, bytes);
            now += transfer_time(bytes);
        }
    }

    #[test]
    fn a_fast_link_soon_gets_the_largest_responses() {
        let pace = Pace::single();
        let now = env::now();
        for _ in 0..5 {
            pace.record(now, pace.allowance(now));
        }
        assert_eq!(pace.allowance(now), RESPONSE_BYTES);
    }

    #[test]
    fn running_transfers_share_the_link() {
        let pace = Pace::new(3, 2);
        let now = env::now();
        assert_eq!(pace.allowance(now), MIN_WINDOW / 2);
        pace.finish_transfer();
        assert_eq!(pace.allowance(now), MIN_WINDOW / 2);
        pace.finish_transfer();
        assert_eq!(pace.allowance(now), MIN_WINDOW);
    }

    #[test]
    fn a_response_that_took_longer_than_a_measurement_does_not_count() {
        let pace = Pace::single();
        let sent = env::now();
        let later = sent + 2 * PERIOD;
        assert_eq!(pace.allowance(later), MIN_WINDOW);
        pace.record(sent, RESPONSE_BYTES);
        assert_eq!(pace.allowance(later), MIN_WINDOW);
    }
}
