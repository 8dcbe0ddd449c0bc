//! [`Delivery`]: what this node knows about a group that it has sent, and what follows from that.
//!
//! There are two sources: the leader's answer, and the entries that this node applies. The answer
//! concerns only the last attempt. An earlier attempt may be in the log, and may even be the reason
//! why the last one was refused.

use quorumlite_base::error::{ConflictCause, Effect, Error, Result};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::group::Group;
use crate::proto::CommitResponse;
use crate::routing::leader::maybe_applied;
use crate::write_lock::conflict;

pub(super) struct Delivery {
    /// The leader's answer to the last attempt.
    pub(super) response: Result<CommitResponse>,
    /// Some attempt has ended without an answer.
    pub(super) has_unknown_attempt: bool,
    pub(super) entry: Sighting,
}

/// What this node has seen of the group's entry while it applied the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sighting {
    NotSeen,
    /// It was at this log index.
    Applied(u64),
    /// This node has skipped entries, for example with a snapshot, and it may be among them.
    Unknowable,
}

impl Sighting {
    /// Includes what `watch` has received since.
    pub(super) fn update(self, watch: &mut oneshot::Receiver<u64>) -> Sighting {
        if self != Sighting::NotSeen {
            return self;
        }
        match watch.try_recv() {
            Ok(index) => Sighting::Applied(index),
            Err(TryRecvError::Empty) => Sighting::NotSeen,
            Err(TryRecvError::Closed) => Sighting::Unknowable,
        }
    }
}

impl Delivery {
    /// The log index in the leader's answer, or 0 without one.
    pub(super) fn answer_index(&self) -> u64 {
        self.response.as_ref().map_or(0, |response| response.index)
    }

    pub(super) fn applied_index(&self) -> Option<u64> {
        match self.entry {
            Sighting::Applied(index) => Some(index),
            Sighting::NotSeen | Sighting::Unknowable => None,
        }
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.response.as_ref().is_ok_and(|response| response.refusal.is_none())
    }

    /// Whether some attempt may have succeeded. If this node applies the log up to the answer's
    /// index, it sees whether one has.
    pub(super) fn may_be_in_log(&self) -> bool {
        let is_conflict = |error: Error| error.has_cause(ConflictCause::StaleBase);
        self.is_accepted() || self.has_unknown_attempt || self.refusal().is_some_and(is_conflict)
    }

    /// Why `group` has failed, unless it has succeeded. `has_caught_up` says that this node has
    /// applied the log up to the answer's index.
    pub(super) fn failure(&self, group: &Group, has_caught_up: bool) -> Option<Error> {
        if self.is_accepted() || self.applied_index().is_some() {
            return None;
        }
        if let Err(error) = &self.response {
            // A chunk has no effect of its own.
            let error = error.clone();
            return Some(if group.is_chunk() { error.with_effect(Effect::None) } else { error });
        }
        let is_absent = has_caught_up && self.entry == Sighting::NotSeen;
        if self.may_be_in_log() && !is_absent && !group.is_chunk() {
            return Some(maybe_applied("this node has not seen whether the commit is in the log"));
        }
        // The reason may be the request ID of another commit in the group.
        let concerns_each = group.outcomes.len() == 1 || group.receipts.is_empty();
        Some(self.refusal().filter(|_| concerns_each).unwrap_or_else(conflict))
    }

    fn refusal(&self) -> Option<Error> {
        self.response.as_ref().ok()?.refusal.clone().map(Error::from)
    }
}
