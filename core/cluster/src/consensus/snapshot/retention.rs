//! [`LogRetention`]: the part of the log that members need after the snapshots that they are sent, and the part that they
//! cannot have any more.
//!
//! openraft goes on after the index that a snapshot had when it asked for it, and sends another one where that is purged. It
//! puts a purge off for entries that it sends, however long that takes, but not for those that it is going to send.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::watch;

/// The log stays so long after a transfer, until Raft sends what follows, or has asked for the next snapshot: longer than its
/// longest pause between two attempts.
const LINGER: Duration = Duration::from_secs(2);

/// See the module's documentation. Clones are one.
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
    /// Of those that have gone, and until when they count.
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
    /// Keeps the log after `index`. None where it is too late for that; then what is left stays for the next attempt.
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

    /// How much of the log up to `upto` nobody keeps.
    pub(crate) fn limit(&self, upto: u64) -> u64 {
        self.state.lock().limit(upto, env::now())
    }

    /// As [`LogRetention::limit`], and from now on nobody can keep that.
    pub(crate) fn release(&self, upto: u64) -> u64 {
        let mut state = self.state.lock();
        let upto = state.limit(upto, env::now());
        state.released = state.released.max(upto);
        upto
    }

    /// Entries up to `index`, which Raft has been asked to purge, are not to be sent any more, so that it does.
    pub(crate) fn abandon(&self, index: u64) {
        self.abandoned.send_replace(index);
    }

    /// Whether who lacks the entry `index` has to do with a snapshot.
    pub(crate) fn is_abandoned(&self, index: u64) -> bool {
        (1..=*self.abandoned.borrow()).contains(&index)
    }

    /// Returns when [`LogRetention::is_abandoned`].
    pub(crate) async fn abandoned(&self, index: u64) {
        // It fails only without a sender, and here is one.
        let _ = self.abandoned.subscribe().wait_for(|upto| (1..=*upto).contains(&index)).await;
    }
}

/// The log after an index stays while this lives, and for [`LINGER`] after that.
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
    fn the_log_stays_for_each_transfer_and_for_a_moment_after_it() {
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
    fn what_is_released_cannot_be_kept_and_the_next_attempt_finds_the_rest() {
        let log = LogRetention::default();
        assert_eq!((log.limit(40), log.release(30)), (40, 30));
        let before = env::now();
        assert!(log.retain_after(29).is_none());
        assert_eq!(log.state.lock().limit(90, before), 30);
        assert!(log.retain_after(30).is_some());
    }
}
