//! [`Lock`]: the state of one database's write lock on this node.
//!
//! While another node waits, the lease is **recalled**. This node then keeps it for one **time
//! slice**, in which the lock still passes between its own waiters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use tokio::sync::Notify;

use super::lock_delays::LockDelays;
use super::pending::PendingCommits;
use crate::proto::LeaseStatus;

/// A holder that keeps the lock for this long has stalled.
pub(crate) const STALL_TIME: Duration = Duration::from_millis(100);
/// While another node waits, transactions begin for this long after the lease was granted.
pub(super) const TIME_SLICE: Duration = Duration::from_millis(20);

pub(crate) struct Lock {
    pub(super) holder: Option<Holder>,
    /// Its connection may have taken the lock.
    pub(super) offer: Option<Offer>,
    /// By the number of their ticket.
    pub(super) waiters: BTreeMap<u64, Waiter>,
    /// When the lock or the database last made progress.
    pub(super) progressed: Instant,
    /// The database's version when a waiter last saw it make progress.
    pub(super) seen_version: u64,
    pub(super) lease: Option<WriteLease>,
    pub(crate) pending: PendingCommits,
    /// The log index that must be applied before a holder begins.
    index: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Holder {
    pub(super) ticket: u64,
    pub(super) since: Instant,
    /// Its number in the shared memory, or 0 if it is not an early lock.
    pub(super) early: u64,
    /// The thread of its connection, if that is in this process.
    pub(super) thread: Option<ThreadId>,
    /// It waits for the node, and not the other way round.
    pub(super) is_committing: bool,
}

pub(super) struct Offer {
    pub(super) ticket: u64,
    pub(super) ended: Arc<Notify>,
}

pub(super) struct Waiter {
    pub(super) is_early: bool,
    pub(super) thread: Option<ThreadId>,
    pub(super) granted: Arc<Notify>,
}

/// A lease that this node has, or waits for.
pub(super) struct WriteLease {
    pub(super) id: u64,
    pub(super) status: LeaseStatus,
    pub(super) granted: Instant,
    pub(super) expiry: Instant,
    /// The group in flight returns it to the leader, so no other transaction may begin.
    pub(super) is_ending: bool,
}

/// What is known about the holder of a lock, if it has one, when a group of commits leaves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HolderState {
    /// It will add no commit, unless it has asked to keep the lock.
    HasCommitted,
    MayCommit,
}

impl Lock {
    /// A free lock of a database that has this `version`.
    pub(super) fn new(version: u64) -> Lock {
        Lock {
            holder: None,
            offer: None,
            waiters: BTreeMap::new(),
            progressed: env::now(),
            seen_version: version,
            lease: None,
            pending: PendingCommits::default(),
            index: 0,
        }
    }

    /// The log index that must be applied before a holder begins.
    pub(crate) fn required_index(&self) -> u64 {
        self.index
    }

    /// Makes later holders wait until the log is applied up to `index`.
    pub(crate) fn require(&mut self, index: u64) {
        self.index = self.index.max(index);
    }

    /// Makes the waiters wait longer before they give up.
    pub(crate) fn record_progress(&mut self) {
        self.progressed = env::now();
    }

    pub(crate) fn is_held(&self) -> bool {
        self.holder.is_some()
    }

    pub(super) fn is_held_by(&self, ticket: u64) -> bool {
        self.holder.is_some_and(|holder| holder.ticket == ticket)
    }

    pub(super) fn is_idle(&self) -> bool {
        let is_free = self.holder.is_none() && self.offer.is_none();
        is_free && self.waiters.is_empty() && !self.pending.has_own()
    }

    /// Whether no other node waits for the lease, and it lasts for another `time`.
    pub(super) fn keeps_lease_for(&self, time: Duration) -> bool {
        let lasts = |lease: &WriteLease| !lease.is_ending && env::now() + time < lease.expiry;
        self.lease.as_ref().is_some_and(lasts) && !self.awaits_lease() && !self.is_recalled()
    }

    /// Whether the lease is granted, and has not expired.
    pub(super) fn has_lease(&self) -> bool {
        self.lease
            .as_ref()
            .is_some_and(|lease| lease.status != LeaseStatus::Waiting && env::now() < lease.expiry)
    }

    pub(super) fn awaits_lease(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.status == LeaseStatus::Waiting)
    }

    /// Whether the lease has expired, and no transaction or commit could still profit from it.
    pub(super) fn has_unused_expired_lease(&self) -> bool {
        let has_expired = self.lease.is_some() && !self.awaits_lease() && !self.has_lease();
        has_expired && !self.is_held() && !self.pending.has_own()
    }

    /// Whether another node waits for the lease.
    pub(crate) fn is_recalled(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease.status == LeaseStatus::Recalled)
    }

    /// Whether the lease must go to another node before the next transaction begins.
    pub(super) fn is_time_slice_over(&self) -> bool {
        let Some(lease) = &self.lease else { return false };
        if lease.is_ending {
            return true;
        }
        self.is_recalled() && (self.waiters.is_empty() || env::since(lease.granted) >= TIME_SLICE)
    }

    /// Whether the next holder must wait for the outcome of the pending commits.
    pub(super) fn is_blocked(&self, delays: &LockDelays) -> bool {
        // A second group leaves only when the first is applied here, for which other nodes would
        // wait.
        let is_slow = self.is_recalled() && delays.is_recent(env::now());
        self.pending.are_too_large()
            || self.pending.keep_lock()
            || (is_slow && self.pending.has_own())
    }

    /// If the group in flight is the last of this node's time slice, marks the lease as ending and
    /// returns its ID.
    pub(crate) fn end_lease(&mut self, holder: HolderState) -> Option<u64> {
        let may_get_commit = self.is_held() && holder == HolderState::MayCommit;
        let is_all_sent = self.pending.in_flight() == self.pending.own().len();
        if may_get_commit || !is_all_sent || self.pending.keep_lock() || !self.is_time_slice_over()
        {
            return None;
        }
        let lease = self.lease.as_mut()?;
        lease.is_ending = true;
        Some(lease.id)
    }
}
