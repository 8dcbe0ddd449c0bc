//! [`Inheritance`]: lets a node write while the commits of the write lock's last holder are still
//! being replicated.
//!
//! The leader passes the lease on as soon as those commits are in its own log, and sends them with
//! the grant. The node **inherits** them as pending commits, so the rules for its own pending
//! commits apply: a result that depends on their pages waits for their outcome.
//!
//! The next leader may lack them. That is safe, because every commit names the version on which it
//! has built, and a leader refuses a version that is not the last in its log. The transactions get
//! `CONFLICT`.
//!
//! That refusal must be final, although the last holder may send its commits again. So a commit
//! also names their term, and a delayed copy of it cannot succeed on the entry of a later leader.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::Result;
use tokio_util::sync::CancellationToken;

use super::lock::{Lock, STALL_TIME};
use super::locks::Locks;
use super::pending::{APPLY_PATIENCE, Inherited, Outcome, conflict};
use crate::peers::Peers;
use crate::proto::{AppendedCommits, LeasesResponse};
use crate::replica::Replica;

pub(super) struct Inheritance {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    locks: Arc<Locks>,
    timeout: Duration,
    /// The node's background work has ended.
    ended: CancellationToken,
}

impl Inheritance {
    pub(super) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        locks: &Arc<Locks>,
        timeout: Duration,
        ended: &CancellationToken,
    ) -> Arc<Inheritance> {
        Arc::new(Inheritance {
            replica: replica.clone(),
            peers: peers.clone(),
            locks: locks.clone(),
            timeout,
            ended: ended.clone(),
        })
    }

    /// Puts the commits that `grant` has for the database `name` before those of the lock's next
    /// holders.
    pub(super) fn inherit(self: &Arc<Self>, name: &str, lock: &mut Lock, grant: &LeasesResponse) {
        // Commits under an earlier lease of this node have built on something else.
        if lock.pending.has_own() {
            return;
        }
        lock.pending.inherited = None;
        let is_for_database = |commits: &&AppendedCommits| {
            commits.changes.first().is_some_and(|change| change.database == name)
        };
        let Some(commits) = grant.inherited.iter().find(is_for_database).cloned() else { return };
        let outcome = Outcome::default();
        lock.pending.inherited = Some(Inherited {
            changes: commits.changes.clone(),
            term: commits.term,
            outcome: outcome.clone(),
        });
        let task = self.clone().report_outcome(name.to_owned(), commits, grant.index, outcome);
        self.replica.runtime.spawn(task);
    }

    /// Sets the `outcome` of `commits`, which follow the log index `after`, once it is known.
    async fn report_outcome(
        self: Arc<Self>,
        name: String,
        commits: AppendedCommits,
        after: u64,
        outcome: Outcome,
    ) {
        let begun = env::now();
        let found = tokio::select! {
            biased;
            found = self.find_in_log(&name, &commits, after) => found,
            () = self.delays_other_nodes(&name) => None,
            () = self.ended.cancelled() => None,
        };
        let result = match found {
            Some(index) => Ok(index),
            None if InjectedBug::TrustInheritedCommits.is_active() => Ok(0),
            None => {
                let advice = "this node has not seen the commit of another node succeed";
                Err(conflict().with_advice(advice))
            }
        };
        let delay = env::since(begun).saturating_sub(2 * self.peers.longest_round_trip());
        self.locks.change(&name, |lock| {
            if lock.is_recalled() && outcome.is_awaited() {
                self.locks.record_delay(delay);
            }
            let inherited = lock.pending.inherited.as_ref();
            if inherited.is_some_and(|inherited| inherited.outcome.is_same(&outcome)) {
                self.end(lock, &result);
            }
            outcome.set(result);
        });
    }

    /// Returns the log index of `commits` once this node has applied them. They follow the log
    /// index `after`. `None` means that they are not in the log, or that this node cannot tell.
    async fn find_in_log(&self, name: &str, commits: &AppendedCommits, after: u64) -> Option<u64> {
        let consensus = &self.replica.consensus;
        let base_version = commits.changes.first()?.base_version;
        let last_version = commits.changes.last()?.result().version;
        let mut watch = consensus.pages.watch(commits.id);
        let mut next_index = after;
        let state = loop {
            self.replica.wait_while_applying(next_index, self.timeout).await.ok()?;
            next_index = *consensus.apply.applied().borrow() + 1;
            // No entry of their term can follow one of a later term.
            let is_term_over = consensus.system_database().applied_term() > Some(commits.term);
            let state = self.replica.store().state(name);
            if is_term_over || state.version != base_version {
                break state;
            }
        };
        self.replica.wait_while_applying(state.index, self.timeout).await.ok()?;
        // The watch misses an entry that was applied before it began, and the state misses one that
        // others have followed.
        let is_found = state.version == last_version || watch.applied.try_recv().is_ok();
        is_found.then_some(state.index)
    }

    /// Returns when another node has waited too long for this one to apply the inherited commits.
    async fn delays_other_nodes(&self, name: &str) {
        env::sleep(APPLY_PATIENCE + 2 * self.peers.longest_round_trip()).await;
        while !self.locks.change(name, |lock| lock.is_recalled()) {
            env::sleep(STALL_TIME).await;
        }
    }

    /// Removes the inherited commits, which have had this `result`.
    fn end(&self, lock: &mut Lock, result: &Result<u64>) {
        match result {
            Ok(index) => lock.require(*index),
            // The leader decides about the group in flight, whose outcome removes these too.
            Err(_) if lock.pending.in_flight() > 0 => return,
            // Their node may be sending them to a new leader. The next grant says on what to build.
            Err(error) => {
                lock.pending.fail_unsent(error);
                self.locks.give_up_lease(lock);
            }
        }
        lock.pending.inherited = None;
    }
}
