//! Operations on a data directory that no node has open.

use std::path::Path;

use quorumlite_base::error::Result;
use quorumlite_cluster::check::CheckReport;
use quorumlite_cluster::recover::Recovery;

use crate::api::driver::close_lingering_in;

/// Checks the data directory at `path`, which must not be open: the log's checksums, every database
/// page, whether log and database match, and the identity file.
///
/// Blocks while it reads the whole directory. Writes nothing, apart from SQLite's own crash
/// recovery.
///
/// # Errors
/// `Config` if the directory is in use (`CONFIG_IN_USE`) or holds no node (`CONFIG_INVALID`).
/// Damaged data is reported as a [`Finding`](crate::Finding).
pub fn check(path: impl AsRef<Path>) -> Result<CheckReport> {
    close_lingering_in(path.as_ref());
    quorumlite_cluster::check::check(path)
}

/// Turns the data directory at `path` into a new single-node cluster that keeps all its data.
///
/// Use this only when a majority is permanently lost. **Writes that only the lost nodes had are
/// lost**, even acknowledged ones, and writes that were in flight may become applied.
///
/// The directory must not be open. Choose the most up-to-date one (see
/// [`CheckReport`]) and back it up first. Afterwards, open the node and
/// let empty directories join it. Members of the old cluster are rejected (`FORBIDDEN_CLUSTER`):
/// stop them and remove their directories.
///
/// If recovery is interrupted, the directory does not open (`CONFIG_RECOVERY`) until this is called
/// again. Blocks.
///
/// # Errors
/// `Config` if the directory is in use or holds no member, `Corruption` if it is damaged,
/// `Unavailable` if the disk fails.
pub fn recover_lost_quorum(path: impl AsRef<Path>) -> Result<Recovery> {
    close_lingering_in(path.as_ref());
    quorumlite_cluster::recover::recover_lost_quorum(path)
}

/// Declares that the data directory at `path` was moved by copying its files, so that it opens as
/// the same member although no majority can confirm it (`CONFIG_COPIED`).
///
/// **Its node must not have run since the copy was made, and the original must never run again.**
/// The cluster could otherwise lose acknowledged writes. The directory must not be open. Blocks.
///
/// # Errors
/// `Config` if the directory is in use or holds no node, `Unavailable` if the disk fails.
pub fn accept_move(path: impl AsRef<Path>) -> Result<()> {
    close_lingering_in(path.as_ref());
    quorumlite_cluster::accept_move(path.as_ref())
}

/// Removes the databases and the outbox of the dial-out replica at `path`, which must not be open,
/// as [`Node::sign_out`](crate::Node::sign_out) does. It needs no token, and does nothing if the
/// directory has no node. Blocks.
///
/// # Errors
/// `Config` if writes are pending and `discard_pending` is not set (`CONFIG_PENDING_WRITES`), if the
/// directory is in use (`CONFIG_IN_USE`), or if it belongs to another kind of node
/// (`CONFIG_INVALID`). `Unavailable` if the disk fails; the next call or `open` then finishes.
pub fn sign_out(path: impl AsRef<Path>, discard_pending: bool) -> Result<()> {
    close_lingering_in(path.as_ref());
    quorumlite_cluster::sign_out(path.as_ref(), discard_pending)
}
