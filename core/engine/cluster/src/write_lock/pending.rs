//! [`PendingCommits`]: the commits of one database that this node has not applied yet.
//!
//! Each builds on the one before it, and the holder of the write lock builds on the last. The
//! oldest may be **in flight**, which means on their way to the leader as one group.

use std::collections::{VecDeque, vec_deque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::error::{ConflictCause, Effect, Error, Result};
use quorumlite_pages::proto::{Change, Condition, State};
use quorumlite_system::Fence;
use tokio::sync::watch;

/// The lock does not pass on while more bytes are pending, since each holder gets a copy of them.
pub(crate) const MAX_PENDING_BYTES: usize = 256 << 10;
/// How long other nodes wait for this one to apply a commit on which it has built.
pub(crate) const APPLY_PATIENCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct PendingCommits {
    /// These come before this node's own.
    pub(super) inherited: Option<Inherited>,
    /// Oldest first.
    own: VecDeque<Pending>,
    in_flight: InFlight,
}

/// A commit of this node.
pub(crate) struct Pending {
    pub(crate) change: Change,
    pub(crate) fence: Option<Fence>,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) receipts: Bytes,
    pub(crate) skips_read_leases: bool,
    /// The leader may well refuse it, so no other commit may share its fate.
    pub(crate) is_conditional: bool,
    /// The next holder must wait for its outcome, even if it is not conditional.
    pub(crate) keeps_lock: bool,
    /// See `Commit.id`.
    pub(crate) id: u64,
    /// It has nothing for the log, and a read lease may confirm it.
    pub(crate) may_use_read_lease: bool,
    /// The time until which its caller waits.
    pub(crate) deadline: Instant,
    pub(crate) outcome: Outcome,
}

/// The last commits of another node. See [`super::inherited`].
pub(super) struct Inherited {
    pub(super) changes: Vec<Change>,
    /// The term of the leader that has appended them.
    pub(super) term: u64,
    pub(super) outcome: Outcome,
}

/// The state of the group in flight, with the number of its commits.
#[derive(Default, Clone, Copy)]
enum InFlight {
    #[default]
    Nothing,
    Sent(usize),
    /// The leader has committed or refused it, and only this node has yet to catch up.
    Decided(usize),
}

/// The log index of a commit, once it is acknowledged or has failed. Clones share it.
#[derive(Default, Clone)]
pub(crate) struct Outcome(watch::Sender<Option<Result<u64>>>);

impl PendingCommits {
    /// This node's commits, oldest first.
    pub(crate) fn own(&self) -> vec_deque::Iter<'_, Pending> {
        self.own.iter()
    }

    pub(crate) fn has_own(&self) -> bool {
        !self.own.is_empty()
    }

    pub(crate) fn push(&mut self, commit: Pending) {
        self.own.push_back(commit);
    }

    /// The changes of the inherited commits and of this node's, oldest first.
    pub(super) fn changes(&self) -> impl DoubleEndedIterator<Item = &Change> {
        let inherited = self.inherited.iter().flat_map(|inherited| &inherited.changes);
        inherited.chain(self.own.iter().map(|commit| &commit.change))
    }

    /// The state of the database after these commits, unless they change no page.
    pub(crate) fn head(&self) -> Option<State> {
        self.changes().rev().filter(|change| !change.is_chunk).find_map(|change| change.state)
    }

    /// The term in which the inherited commits were appended.
    pub(crate) fn inherited_term(&self) -> Option<u64> {
        self.inherited.as_ref().map(|inherited| inherited.term)
    }

    /// Whether there is a commit on which no other transaction may build.
    pub(super) fn keep_lock(&self) -> bool {
        self.own.iter().any(|commit| commit.keeps_lock || commit.is_conditional)
    }

    pub(super) fn are_too_large(&self) -> bool {
        let size = |commit: &Pending| commit.change.delta.len() + commit.receipts.len();
        self.own.iter().map(size).sum::<usize>() > MAX_PENDING_BYTES
    }

    /// How many of this node's commits are in flight.
    pub(crate) fn in_flight(&self) -> usize {
        match self.in_flight {
            InFlight::Nothing => 0,
            InFlight::Sent(count) | InFlight::Decided(count) => count,
        }
    }

    /// Makes the oldest `count` of this node's commits the group in flight.
    pub(crate) fn mark_sent(&mut self, count: usize) {
        self.in_flight = InFlight::Sent(count);
    }

    /// Records that the leader has committed or refused the group in flight.
    pub(crate) fn mark_decided(&mut self) {
        self.in_flight = InFlight::Decided(self.in_flight());
    }

    pub(crate) fn is_group_decided(&self) -> bool {
        matches!(self.in_flight, InFlight::Decided(_))
    }

    /// Whether the leader has yet to decide about any of this node's commits.
    pub(super) fn has_undecided(&self) -> bool {
        let decided = if self.is_group_decided() { self.in_flight() } else { 0 };
        self.own.len() > decided
    }

    /// Removes the group in flight. `index` is that of the leader's answer, or 0 without one.
    pub(crate) fn remove_group(&mut self, index: u64) {
        self.own.drain(..self.in_flight());
        self.in_flight = InFlight::Nothing;
        // The index of an answer includes the inherited commits, unless they are lost.
        self.inherited.take_if(|inherited| index > 0 || inherited.outcome.is_known());
    }

    /// Fails and removes this node's commits that are not in flight.
    pub(crate) fn fail_unsent(&mut self, error: &Error) {
        for commit in self.own.drain(self.in_flight()..) {
            commit.outcome.set(Err(error.clone()));
        }
    }
}

impl Outcome {
    pub(crate) fn set(&self, result: Result<u64>) {
        self.0.send_replace(Some(result));
    }

    /// Waits for the log index of the commit.
    pub(crate) async fn wait(&self) -> Result<u64> {
        let mut results = self.0.subscribe();
        let result = results.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        result.unwrap_or_else(|| Err(Error::closed().with_effect(Effect::Unknown)))
    }

    fn is_known(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Whether some task is in [`Outcome::wait`].
    pub(super) fn is_awaited(&self) -> bool {
        self.0.receiver_count() > 0
    }

    pub(super) fn is_same(&self, other: &Outcome) -> bool {
        self.0.same_channel(&other.0)
    }
}

/// The error of a commit that does not continue the commits before it.
pub(crate) fn conflict() -> Error {
    let message = "the transaction was not committed, because it has lost the write lock or a \
                   commit before it has failed: run it again";
    Error::conflict(ConflictCause::StaleBase, message)
}
