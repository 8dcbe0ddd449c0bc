//! [`ConflictCause`]: the cases of `CONFLICT` that the core itself handles differently.

/// Why a transaction has to run again, if it is not because a concurrent write has changed what it
/// has read. Applications see only the code `CONFLICT`, because they react to all causes alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConflictCause {
    /// The commit does not continue the database's last version: the transaction has lost the write
    /// lock in a failover, or has built on a commit that then failed.
    StaleBase,
    /// The transaction cannot continue to read, because its file was repaired or its commit failed.
    SnapshotLost,
    /// The answer to a write was lost, and the log has since recorded that it will never be
    /// applied.
    NotApplied,
}
