//! Lets a node write while the commits of the write lock's last holder are still being replicated.
//!
//! The leader passes the lease on as soon as those commits are in its own log, and sends them with the
//! grant. The node **inherits** them as pending commits, so the rules for its own pending commits apply: only
//! a writer sees their pages, and a result that depends on them waits for their outcome.
//!
//! The next leader may lack them. That is safe, because every commit names the version on which it has built,
//! and a leader refuses a version that is not the last in its log. The transactions get `CONFLICT`.
//!
//! That refusal must be final, although the last holder may send its commits again. So a commit also names their
//! term, and a delayed copy of it cannot succeed on the entry of a later leader.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::Result;

use super::locks::{Inherited, Lock, Outcome, STALL_TIME};
use crate::commit::committer::APPLY_PATIENCE;
use crate::commit::decider::conflict;
use crate::databases::Databases;
use crate::proto::{AppendedCommits, LeasesResponse};

impl Databases {
    /// Puts the commits that `grant` has for the database `name` before those of the lock's next holders.
    pub(crate) fn inherit(self: &Arc<Self>, name: &str, lock: &mut Lock, grant: &LeasesResponse) {
        // Commits under an earlier lease of this node have built on something else.
        if !lock.pending.is_empty() {
            return;
        }
        lock.inherited = None;
        let is_ours =
            |it: &&AppendedCommits| it.changes.first().is_some_and(|it| it.database == name);
        let Some(commits) = grant.inherited.iter().find(is_ours).cloned() else { return };
        let outcome = Outcome::default();
        lock.inherited = Some(Inherited {
            changes: commits.changes.clone(),
            term: commits.term,
            outcome: outcome.clone(),
        });
        let this = self.clone();
        let name = name.to_owned();
        let index = grant.index;
        self.replica.runtime.spawn(async move {
            let begun = env::now();
            let index = tokio::select! {
                biased;
                index = this.find_in_log(&name, &commits, index) => index,
                () = this.delays_other_nodes(&name) => None,
                () = this.ended.cancelled() => None,
            };
            let index = index.or(InjectedBug::TrustInheritedCommits.is_active().then_some(0));
            let advice = "this node has not seen the commit of another node succeed";
            let result = index.ok_or_else(|| conflict().with_advice(advice));
            let delay = env::since(begun).saturating_sub(2 * this.peers.longest_round_trip());
            this.locks.change(&name, |lock| {
                if lock.is_recalled() && outcome.receiver_count() > 0 {
                    this.locks.delays.lock().record(Duration::ZERO, delay, env::now());
                }
                if lock.inherited.as_ref().is_some_and(|it| it.outcome.same_channel(&outcome)) {
                    this.end_inheritance(lock, &result);
                }
                outcome.send_replace(Some(result));
            });
        });
    }

    /// Returns the log index of `commits` once this node has applied them. They follow the log index `after`.
    /// `None` means that they are not in the log, or that this node cannot tell.
    async fn find_in_log(&self, name: &str, commits: &AppendedCommits, after: u64) -> Option<u64> {
        let replica = &self.replica;
        let consensus = &self.replica.consensus;
        let first = commits.changes.first()?;
        let last = commits.changes.last()?;
        let mut watch = consensus.pages.watch(commits.id);
        let mut index = after;
        // No entry of their term can follow one of a later term.
        let state = loop {
            replica.wait_while_applying(index, self.timeout).await.ok()?;
            index = *consensus.apply.applied().borrow() + 1;
            let is_over = consensus.database().applied_term() > Some(commits.term);
            let state = self.store.state(name);
            if is_over || state.version != first.base_version {
                break state;
            }
        };
        replica.wait_while_applying(state.index, self.timeout).await.ok()?;
        // The watch misses an entry that was applied before it began, and the state one that others have followed.
        let is_found = state.version == last.result().version || watch.applied.try_recv().is_ok();
        is_found.then_some(state.index)
    }

    /// Returns when another node has waited too long for this one to apply the inherited commits.
    async fn delays_other_nodes(&self, name: &str) {
        env::sleep(APPLY_PATIENCE + 2 * self.peers.longest_round_trip()).await;
        while !self.locks.change(name, |lock| lock.is_recalled()) {
            env::sleep(STALL_TIME).await;
        }
    }

    fn end_inheritance(&self, lock: &mut Lock, result: &Result<u64>) {
        match result {
            Ok(index) => lock.index = lock.index.max(*index),
            // The leader decides about the group in flight, whose outcome removes these too.
            Err(_) if lock.in_flight > 0 => return,
            // Their node may be sending them to a new leader. The next grant says on what to build.
            Err(error) => {
                lock.fail_pending(error);
                lock.lease = None;
                self.locks.leases_changed.notify_one();
            }
        }
        lock.inherited = None;
    }
}
