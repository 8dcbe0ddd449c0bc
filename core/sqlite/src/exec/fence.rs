//! [`Fence`]: rejects the writes of an application instance that has been replaced.
//!
//! `quorumlite run` holds one of [`FENCED_LOCKS`] while its command runs, and each write of that
//! command names the holder. Replicas check it when they apply the write, so the result does not
//! depend on how long the write was delayed (Kleppmann, "How to do distributed locking", 2016).

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use rusqlite::Connection;

use crate::exec::leases::{Lease, LeaseAges, claimed, is_renewal};

/// The [`Claim::holder`](crate::leases::Claim::holder) of one of [`FENCED_LOCKS`]. It is different
/// for each acquisition.
pub type Fence = i64;

/// The lock of the machine on which the application runs.
pub const ACTIVE_LOCK: &str = "_quorumlite_active";
/// The lock of the machine that runs a `--before` command, if no single instance is active.
pub const BEFORE_LOCK: &str = "_quorumlite_before";
/// The locks whose holders can fence writes.
pub const FENCED_LOCKS: [&str; 2] = [ACTIVE_LOCK, BEFORE_LOCK];

/// The error for a write with this `fence`, if its holder no longer has the lock. That is
/// permanent, so a retry gets the same answer without a stored result.
pub(crate) fn refusal(conn: &Connection, fence: Option<Fence>) -> Result<Option<Error>> {
    if fence.is_none() {
        return Ok(None);
    }
    for name in FENCED_LOCKS {
        if Lease::load(conn, name)?.map(|lease| lease.holder) == fence {
            return Ok(None);
        }
    }
    Ok(Some(instance_replaced()))
}

/// The error for a write whose fence no longer has the lock.
pub fn instance_replaced() -> Error {
    let message = "this instance of the application is no longer the active one, so its write was \
                   not applied: send the request to the active instance";
    Error::new(ErrorKind::Forbidden, "INSTANCE_REPLACED", message)
}

/// Whether `statements` may give one of [`FENCED_LOCKS`] another holder.
pub fn may_change_holder(statements: &[Statement]) -> bool {
    let is_fenced = |(name, _): (String, _)| FENCED_LOCKS.contains(&&*name);
    statements
        .iter()
        .any(|statement| !is_renewal(statement) && claimed(statement).is_some_and(is_fenced))
}

impl LeaseAges {
    /// Whether `fence` has one of [`FENCED_LOCKS`] in the applied state.
    pub fn is_fence(&self, fence: Fence) -> bool {
        FENCED_LOCKS.iter().any(|name| self.holder(name) == Some(fence))
    }
}
