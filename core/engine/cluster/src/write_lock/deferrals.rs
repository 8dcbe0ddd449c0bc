//! [`Deferrals`]: keeps a follower with a slow disk out of the queue for a write lock that others
//! use.
//!
//! Any step of its transaction may wait for that disk, so one of its turns can take as long as
//! hundreds of theirs. It cannot give the lock back meanwhile, because the disk may block any of
//! its threads.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A database is in use for this long after a node that is not slow has asked for its lease.
const USE_TIME: Duration = Duration::from_secs(1);
/// A slow node gets a turn after this long, so that it is not excluded for good.
const MAX_DEFERRAL: Duration = Duration::from_secs(20);

/// By database, for those that were in use recently.
#[derive(Default)]
pub(super) struct Deferrals(BTreeMap<String, Use>);

struct Use {
    last: Instant,
    /// When the first request since the last turn of a slow node was deferred.
    deferred_since: Option<Instant>,
}

impl Deferrals {
    /// Records that a node that is not slow holds the lease of `database`, or waits for it.
    pub(super) fn record_use(&mut self, database: &str, now: Instant) {
        if let Some(known) = self.0.get_mut(database) {
            known.last = now;
            return;
        }
        self.0.retain(|_, other| now < other.last + USE_TIME);
        self.0.insert(database.to_owned(), Use { last: now, deferred_since: None });
    }

    /// Decides whether a slow node may join the queue of `database`. If not, it asks again.
    pub(super) fn admit(&mut self, database: &str, now: Instant) -> bool {
        let Some(known) = self.0.get_mut(database) else { return true };
        let since = *known.deferred_since.get_or_insert(now);
        let is_admitted = now >= known.last + USE_TIME || now >= since + MAX_DEFERRAL;
        if is_admitted {
            known.deferred_since = None;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_node_gets_rare_turns_while_others_write_and_all_turns_afterwards() {
        let mut deferrals = Deferrals::default();
        let start = Instant::now();
        let turns = (0..52).filter(|second| {
            let now = start + Duration::from_secs(*second);
            if *second < 50 {
                deferrals.record_use("main", now);
            }
            assert!(deferrals.admit("other", now));
            deferrals.admit("main", now)
        });
        assert_eq!(turns.collect::<Vec<_>>(), [20, 41, 50, 51]);
    }
}
