//! [`LogRetention`]: keeps the entries that a follower needs after its snapshot.
//!
//! openraft resumes replication at the index that the snapshot had when it was requested, and sends
//! another snapshot if that index is purged. It delays a purge indefinitely for entries being sent,
//! but not for entries that it will send next.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

/// Retention outlasts a transfer by this long, which exceeds Raft's longest backoff.
const LINGER: Duration = Duration::from_secs(2);

/// Limits how far the log is purged. Clones share state.
#[derive(Clone, Default)]
pub(crate) struct LogRetention {
    state: Arc<Mutex<State>>,
    /// Up to here the log is not sent any more.
    abandoned: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    /// Up to here the log is purged, or will be.
    released: u64,
    /// The index of each [`RetentionGuard`].
    held: Vec<u64>,
    /// The indexes of dropped guards, and when they expire.
    lingering: Vec<(u64, Instant)>,
}

impl State {
    fn linger(&mut self, index: u64) {
        let now = env::now();
        self.lingering.retain(|(_, until)| now < *until);
        self.lingering.push((index, now + LINGER));
    }

    fn limit(&self, upto: u64, now: Instant) -> u64 {
        let lingering =
            self.lingering.iter().filter(|(_, until)| now < *until).map(|(index, _)| index);
        self.held.iter().chain(lingering).fold(upto, |upto, index| upto.min(*index))
    }
}

impl LogRetention {
    /// Retains the log after `index`. If that is already released, returns `None` and briefly
    /// retains the rest for the next attempt.
    pub(crate) fn retain_after(&self, index: u64) -> Option<RetentionGuard> {
        let mut state = self.state.lock();
        let released = state.released;
        if index < released {
            state.linger(released);
            return None;
        }
        state.held.push(index);
        Some(RetentionGuard { log: self.clone(), index })
    }

    /// The highest index up to `upto` that may be purged.
    pub(crate) fn limit(&self, upto: u64) -> u64 {
        self.state.lock().limit(upto, env::now())
    }

    /// Like [`LogRetention::limit`], and prevents later retention of those entries.
    pub(crate) fn release(&self, upto: u64) -> u64 {
        let mut state = self.state.lock();
        let upto = state.limit(upto, env::now());
        state.released = state.released.max(upto);
        upto
    }

    /// Stops retaining the log for the running transfers, and returns whether there were any. Their
    /// followers will need another snapshot, with the pages that have changed since.
    pub(crate) fn revoke(&self) -> bool {
        let revoked = std::mem::take(&mut self.state.lock().held);
        !revoked.is_empty()
    }

    /// Stops replicating entries up to `index`, so that Raft carries out its pending purge.
    pub(crate) fn abandon(&self, index: u64) {
        self.abandoned.send_replace(index);
    }

    /// Whether a follower that lacks entry `index` must get a snapshot.
    pub(crate) fn is_abandoned(&self, index: u64) -> bool {
        (1..=*self.abandoned.borrow()).contains(&index)
    }

    /// Returns when [`LogRetention::is_abandoned`].
    pub(crate) async fn abandoned(&self, index: u64) {
        // This cannot fail while `self` holds the sender.
        let _ = self.abandoned.subscribe().wait_for(|upto| (1..=*upto).contains(&index)).await;
    }
}

/// Retains the log after an index until [`LINGER`] after it is dropped.
pub(crate) struct RetentionGuard {
    log: LogRetention,
    index: u64,
}

impl Drop for RetentionGuard {
    fn drop(&mut self) {
        let mut state = self.log.state.lock();
        if let Some(at) = state.held.iter().position(|index| *index == self.index) {
            state.held.swap_remove(at);
        }
        state.linger(self.index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_later(log: &LogRetention, upto: u64) -> u64 {
        log.state.lock().limit(upto, env::now() + LINGER)
    }

    #[test]
    fn retention_outlasts_each_transfer() {
        let log = LogRetention::default();
        let [first, twin, later] = [10, 10, 20].map(|index| log.retain_after(index).unwrap());
        assert_eq!((log.release(5), log.release(50)), (5, 10));
        drop(first);
        assert_eq!(limit_later(&log, 50), 10);
        let before = env::now();
        drop(twin);
        assert_eq!(log.state.lock().limit(50, before), 10);
        assert_eq!(limit_later(&log, 50), 20);
        drop(later);
        assert_eq!(limit_later(&log, 50), 50);
    }

    #[test]
    fn a_transfer_that_never_ends_retains_nothing_once_revoked() {
        let log = LogRetention::default();
        let _hung = log.retain_after(10).unwrap();
        assert!(log.revoke());
        assert_eq!(log.release(50), 50);
        assert!(!log.revoke());
    }

    #[test]
    fn released_entries_cannot_be_retained_but_later_ones_can() {
        let log = LogRetention::default();
        assert_eq!((log.limit(40), log.release(30)), (40, 30));
        let before = env::now();
        assert!(log.retain_after(29).is_none());
        assert_eq!(log.state.lock().limit(90, before), 30);
        assert!(log.retain_after(30).is_some());
    }
}
