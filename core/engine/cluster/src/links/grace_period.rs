//! [`GracePeriod`]: lets the transactions that an owner's crash has interrupted commit before new
//! ones.
//!
//! Their write locks have ended with that owner, and any other commit would make them conflict. NFS
//! servers let their clients reclaim locks in the same way (RFC 7530, section 9.6.2).

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_pages::store::Store;
use tokio::sync::watch;

/// How long to wait for a transaction, which may have rolled back or ended with the owner.
const GRACE_TIME: Duration = Duration::from_secs(1);
/// How long new writers wait at most, while the commits that have arrived wait for a leader or a
/// lock.
const MAX_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct GracePeriod(watch::Sender<State>);

#[derive(Default)]
struct State {
    began: Option<Instant>,
    /// How many commits have yet to arrive.
    expected: u64,
    /// How many have arrived in time, and are not finished.
    running: u64,
}

/// Prolongs the grace period while it lives.
pub(super) struct Arrival<'a>(&'a GracePeriod);

/// While this lives, a next owner expects one more commit.
pub(super) struct OpenWrite<'a>(&'a Store);

impl GracePeriod {
    /// Starts to wait for the commits of `open_writes` transactions.
    pub(super) fn begin(&self, open_writes: u64) {
        self.0.send_replace(State { began: Some(env::now()), expected: open_writes, running: 0 });
    }

    pub(super) fn is_over(&self) -> bool {
        self.0.borrow().end().is_none()
    }

    /// Counts a commit, unless it comes too late.
    pub(super) fn arrive(&self) -> Option<Arrival<'_>> {
        let is_in_time = self.0.send_if_modified(|state| {
            if state.end().is_none() {
                return false;
            }
            state.expected = state.expected.saturating_sub(1);
            state.running += 1;
            true
        });
        is_in_time.then(|| Arrival(self))
    }

    /// Waits for the end of the period. Returns false if `deadline` comes first.
    pub(super) async fn wait(&self, deadline: Instant) -> bool {
        let mut changes = self.0.subscribe();
        loop {
            let Some(end) = self.0.borrow().end() else { return true };
            if env::now() >= deadline {
                return false;
            }
            _ = env::timeout_at(end.min(deadline), changes.changed()).await;
        }
    }
}

impl State {
    /// When the period ends unless a commit arrives or finishes. `None` if it is over.
    fn end(&self) -> Option<Instant> {
        if self.expected == 0 && self.running == 0 {
            return None;
        }
        let length = if self.running > 0 { MAX_TIME } else { GRACE_TIME };
        Some(self.began? + length).filter(|end| env::now() < *end)
    }
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|state| state.running -= 1);
    }
}

impl<'a> OpenWrite<'a> {
    pub(super) fn new(store: &'a Store) -> OpenWrite<'a> {
        store.memory().open_writes.fetch_add(1, Ordering::SeqCst);
        OpenWrite(store)
    }
}

impl Drop for OpenWrite<'_> {
    fn drop(&mut self) {
        self.0.memory().open_writes.fetch_sub(1, Ordering::SeqCst);
    }
}
