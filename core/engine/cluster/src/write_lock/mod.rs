//! The write lock of each database, which one transaction in the whole cluster holds at a time.
//!
//! The lock has two levels. Within a node, writers wait in a queue ([`locks`]), in which each has a
//! [`ticket`]. Between nodes, the leader **leases** the lock to one node at a time
//! ([`lease_table`]), and that node asks for the lease and renews it ([`leases`]). The [`acquirer`]
//! takes a writer through both levels, and waits until this node has the earlier commits.
//!
//! The lock passes on before the last holder's commit is in the file. Such commits are [`pending`],
//! and the next holder builds on them, even if it is on another node ([`inherited`]).
//!
//! The lock only avoids conflicts. Safety comes from the leader, which refuses a commit that was
//! not built on the last version in its log.

mod acquirer;
mod deferrals;
mod inherited;
mod lease_queues;
mod lease_table;
mod leases;
mod lock;
mod lock_delays;
mod locks;
mod pending;
mod ticket;

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

pub(crate) use self::acquirer::{Acquirer, LockRequest};
use self::inherited::Inheritance;
pub(crate) use self::lease_table::LeaseTable;
pub(crate) use self::leases::LeaseKeeper;
pub(crate) use self::lock::{HolderState, Lock, STALL_TIME};
pub(crate) use self::locks::Locks;
pub(crate) use self::pending::{APPLY_PATIENCE, MAX_PENDING_BYTES, Outcome, Pending, conflict};
pub(crate) use self::ticket::{Granted, Ticket};
use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::leader::Router;

/// The parts of this module for one node.
pub(crate) struct WriteLocks {
    pub(crate) locks: Arc<Locks>,
    pub(crate) acquirer: Arc<Acquirer>,
    pub(crate) leases: Arc<LeaseKeeper>,
    /// Is used only while this node leads.
    pub(crate) lease_table: Arc<LeaseTable>,
    replica: Arc<Replica>,
}

/// See `Status::write_lock_holder` and the two fields after it.
pub(crate) struct LockStatus {
    pub(crate) holder: Option<String>,
    pub(crate) held_for: Option<Duration>,
    pub(crate) waiters: u64,
}

impl WriteLocks {
    /// `timeout` is that of work that no connection has asked for. `ended` is cancelled when the
    /// node's background work has ended.
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        router: &Arc<Router>,
        timeout: Duration,
        ended: &CancellationToken,
    ) -> WriteLocks {
        let is_alone = replica.server.is_none() && !replica.is_dial_out();
        let locks = Locks::new(replica.store().clone(), !is_alone);
        let lease_table = LeaseTable::new(replica, &peers.paths);
        let inheritance = Inheritance::new(replica, peers, &locks, timeout, ended);
        WriteLocks {
            acquirer: Acquirer::new(replica, peers, &locks, timeout),
            leases: LeaseKeeper::new(replica, peers, router, &locks, &lease_table, inheritance),
            locks,
            lease_table,
            replica: replica.clone(),
        }
    }

    pub(crate) fn status(&self) -> LockStatus {
        let usage = self.locks.usage();
        let holder = match usage.held_for {
            Some(_) => Some(self.replica.node_id().to_owned()),
            None => self.lease_table.other_holder(),
        };
        LockStatus { holder, held_for: usage.held_for, waiters: usage.waiters }
    }
}
