//! [`Outage`]: for how long a member has been without a leader that a majority follows.
//!
//! A call waits for a leader, because a failover is short. But once an outage has outlasted a
//! call's timeout, waiting only blocks the caller's thread, so a new call fails at once. Raft keeps
//! campaigning meanwhile, and the first call after an election is served.
//!
//! A task notes when the outage begins. The time since the last heartbeat would not do: it is also
//! long when this process has been paused, although the next heartbeat is about to arrive.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{POLL_INTERVAL, Replica};

/// When the current outage began, if there is one.
#[derive(Default)]
pub(super) struct Outage(Mutex<Option<Instant>>);

impl Replica {
    /// Call this at the start of a call that needs a majority, and that has had no effect so far.
    ///
    /// # Errors
    /// `NO_LEADER` if an outage has lasted longer than the time until `deadline`.
    pub fn check_majority(&self, deadline: Instant) -> Result<()> {
        let Some(began) = *self.outage.0.lock() else { return Ok(()) };
        let timeout = deadline.saturating_duration_since(env::now());
        let age = env::since(began);
        if age <= timeout.max(self.consensus.timing().failover_time()) || self.is_connected() {
            return Ok(());
        }
        Err(self.stopped().or_else(|| self.removed()).unwrap_or_else(|| self.no_leader()))
    }

    /// As [`Replica::check_majority`], for a call that waits until the log index `index` is applied.
    /// That needs no majority if this node knows the entry to be committed.
    pub fn check_can_reach(&self, index: u64, deadline: Instant) -> Result<()> {
        if index <= self.consensus.commit_index() { Ok(()) } else { self.check_majority(deadline) }
    }

    /// The error for a wait that has timed out, if a member has missed the heartbeats that show a
    /// majority. The leader may still count as one.
    ///
    /// On a healthy link, the last answer can be up to twice the `round_trip` old.
    pub(crate) fn missing_majority(&self, round_trip: Duration) -> Option<Error> {
        let limit = self.consensus.timing().heartbeat_timeout() + 2 * round_trip;
        let is_silent = self.consensus.leadership.since_majority().is_some_and(|age| age >= limit);
        let is_missing = !self.is_dial_out() && (is_silent || !self.is_connected());
        is_missing.then(|| self.no_leader())
    }

    /// Starts the task without which this node never notices an outage.
    pub(crate) fn track_outages(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        let replica = self.clone();
        let track = async move {
            let mut leader = replica.consensus.leadership.watch_leader();
            while replica.stopped().is_none() {
                let next_check = env::now() + replica.note_outage();
                leader.changed(next_check).await;
                if replica.client.is_suspended() {
                    *replica.outage.0.lock() = None;
                    replica.client.resumed().await;
                }
            }
        };
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(track));
    }

    /// Notes the beginning or the end of an outage. Returns the time until the next check.
    fn note_outage(&self) -> Duration {
        let timing = self.consensus.timing();
        let silence = self.consensus.leadership.since_majority().unwrap_or_default();
        let silence = silence.min(timing.leader_timeout());
        let is_connected = self.is_connected();
        let mut began = self.outage.0.lock();
        if is_connected {
            *began = None;
            return (timing.leader_timeout() - silence).max(POLL_INTERVAL);
        }
        let now = env::now();
        began.get_or_insert(now.checked_sub(silence).unwrap_or(now));
        // Raft reports no change when the same leader has a majority again.
        timing.heartbeat()
    }
}
