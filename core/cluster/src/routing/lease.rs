//! [`Lease`]: this node's right to pass the write lock among its own transactions.
//!
//! The lease ends once nobody holds a [`Lease`] and its commands have been answered. Safety does not
//! depend on it: after a lost lease, apply refuses the commit (`quorumlite_sqlite::Locked`).

use std::ops::RangeInclusive;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::Snapshot;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::deadline::WaitLimits;
use super::request_id::ExternalId;
use crate::proto;

/// A lease expires this long after the leader received its last renewal.
pub(super) const LEASE_TIME: Duration = Duration::from_secs(2);
/// The longest time for which the leader delays its answer to a renewal.
pub(super) const RENEW_INTERVAL: Duration = Duration::from_millis(400);
/// While others wait, a node starts transactions for this long after the grant. A handover takes
/// about two commits, which a shorter slice would not amortize.
const TIME_SLICE: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub(super) struct Lease {
    pub state: Arc<LeaseState>,
    /// The commands to send, in order.
    pub outbox: mpsc::UnboundedSender<Outgoing>,
}

/// What a lease's users share with the task that keeps it.
#[derive(Default)]
pub(super) struct LeaseState {
    pub id: u64,
    pub status: watch::Sender<LeaseStatus>,
    pub pipeline: watch::Sender<Pipeline>,
    /// What the last holder left for the next one.
    pub overlay: Mutex<Option<Overlay>>,
    /// When its first transaction could begin.
    pub ready: OnceLock<Instant>,
    /// The lock was used since the keeper last looked.
    pub was_used: AtomicBool,
    /// The number of answered groups whose callers still wait for the holders of read leases.
    pub unacknowledged: watch::Sender<usize>,
    /// Tells the keeper that a recalled lease may have become idle.
    pub may_be_idle: Notify,
}

#[derive(Default)]
pub(super) struct LeaseStatus {
    /// The log index that covers all earlier writes, and the time of the grant.
    pub grant: Option<(u64, Instant)>,
    /// When the last successful renewal was sent.
    pub renewed: Option<Instant>,
    /// Others are waiting at the leader.
    pub is_recalled: bool,
    /// The lease was interrupted or cannot be renewed, so no further transaction may start.
    pub is_broken: bool,
    /// Why the last renewal failed.
    pub error: Option<Error>,
}

/// The progress of a lease's commands, which are numbered from 1.
#[derive(Default, Clone, Copy)]
pub(super) struct Pipeline {
    pub sent: u64,
    pub answered: u64,
    /// The first command that failed, or whose outcome is unknown.
    pub first_failure: Option<u64>,
    /// The highest log index in the answers.
    pub index: u64,
}

/// A snapshot with the changes of consecutive transactions, which need not be durable yet.
pub(super) struct Overlay {
    pub snapshot: Arc<Snapshot>,
    pub lineage: Lineage,
}

/// The data versions through which an overlay has passed.
#[derive(Clone)]
pub(super) struct Lineage {
    /// When a second transaction first continued on it.
    pub shared_since: Option<Instant>,
    /// The snapshot's version.
    pub root: u64,
    /// The versions after each transaction, including the next one.
    pub versions: RangeInclusive<u64>,
}

/// A command without its request ID.
pub(super) struct Outgoing {
    pub command: proto::Command,
    pub id: Option<ExternalId>,
    pub limits: WaitLimits,
    /// Receives the log index.
    pub reply: oneshot::Sender<Result<u64>>,
}

impl LeaseState {
    /// Whether another transaction may start under this lease, once it is granted.
    pub(super) fn admits_more(&self) -> bool {
        let status = self.status.borrow();
        let is_over = status.grant.is_some_and(|(_, granted)| {
            status.is_recalled && env::since(granted) >= TIME_SLICE
                || status.renewed.is_none_or(|renewed| env::since(renewed) >= LEASE_TIME)
        });
        !is_over && !status.is_broken && self.pipeline.borrow().first_failure.is_none()
    }

    pub(super) fn to_proto(&self, node_id: &str) -> proto::Lease {
        let index = self.status.borrow().grant.map_or(0, |(index, _)| index);
        proto::Lease { id: self.id, node_id: node_id.to_owned(), index }
    }
}

impl Lineage {
    /// The version on which the next transaction runs.
    pub(super) fn base(&self) -> u64 {
        let (first, next) = (*self.versions.start(), *self.versions.end());
        if first == next { self.root } else { next - 1 }
    }

    pub(super) fn contains(&self, version: u64) -> bool {
        version == self.root || self.versions.contains(&version)
    }
}
