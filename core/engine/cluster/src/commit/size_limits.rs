//! Checks the size of a commit before the write lock passes on, because a refusal by the leader
//! would also fail the commits that have built on it.

use std::iter::once;

use quorumlite_base::error::Result;
use quorumlite_base::host::disk::Space;
use quorumlite_pages::FILES_DATABASE;
use quorumlite_pages::proto::{Change, Commit, State};
use quorumlite_system::no_space;

use crate::proto::SizeLimits;
use crate::replica::Replica;

/// The free space is measured only for a commit that makes the file cross a multiple of this.
const MEASURE_BYTES: u64 = 256 << 10;
/// Other commits may have used this much of the leader's free space since it was measured.
const SPACE_MARGIN_BYTES: u64 = 16 << 20;

impl SizeLimits {
    /// Returns by how many bytes a commit from `base` to `result` makes the database `name` grow.
    ///
    /// # Errors
    /// `SQLITE_FULL` if it grows beyond `max_database_bytes`.
    pub(super) fn check_growth(&self, name: &str, base: State, result: State) -> Result<u64> {
        let bytes = result.shape().bytes();
        let growth = bytes.saturating_sub(base.shape().bytes());
        // One file that did not fit would stop the commits of all databases.
        let limit = self.max_database_bytes.filter(|_| name != FILES_DATABASE);
        if growth > 0 && limit.is_some_and(|limit| bytes > limit) {
            let reason =
                "the database would exceed max_database_bytes. Delete data, or raise the limit";
            return Err(no_space(reason));
        }
        Ok(growth)
    }

    /// Whether the leader may lack the disk space for a commit with a `growth` of so many bytes.
    pub(super) fn may_lack_space(&self, growth: u64) -> bool {
        self.free_bytes.is_some_and(|free| free < growth + SPACE_MARGIN_BYTES)
    }
}

/// The bytes that the voters need for `changes` in the WAL of the existing database `name`.
pub(super) fn wal_growth(replica: &Replica, name: &str, changes: &[Change]) -> u64 {
    let store = replica.store();
    // `check_space` knows the only node's WAL exactly.
    if replica.has_only_copy() || !store.state(name).exists() {
        return 0;
    }
    store.wals().large_frame_bytes(name, changes)
}

/// Refuses a commit before it is submitted. The leader knows only the space in the data
/// directories, and a place may be on another volume.
///
/// # Errors
/// `SQLITE_FULL`.
pub(crate) fn check_space(replica: &Replica, commit: &Commit) -> Result<()> {
    let Some(change) = commit.change.as_ref().filter(|_| !commit.is_confirmation()) else {
        return Ok(());
    };
    let store = replica.store();
    // The only node would pause, and then refuse even deletions.
    let is_low = replica.consensus.system_database().usage().is_low();
    if replica.has_only_copy() && !store.wals().have_space(once((u64::MAX, change)), is_low) {
        return Err(no_space("the changed pages do not fit in the WAL. Change fewer at once"));
    }
    let old_bytes = store.state(&change.database).shape().bytes();
    let new_bytes = change.result().shape().bytes();
    if new_bytes / MEASURE_BYTES <= old_bytes / MEASURE_BYTES {
        return Ok(());
    }
    let path = store.places().paths(&change.database).database;
    // The leader's own check hands over to a voter that has the space.
    if path.starts_with(store.places().dir()) && replica.leads_other_voters() {
        return Ok(());
    }
    // New pages are written to the WAL first, unless they are staged.
    let is_staged = store.replicas().is_staged(&change.database);
    let staged_bytes = if is_staged { store.staged_bytes(change) } else { 0 };
    let needed = 2 * (new_bytes - old_bytes).saturating_sub(staged_bytes);
    match path.parent().and_then(Space::at) {
        Some(space) if space.free < needed + space.reserve() => {
            Err(no_space(&format!("free space on the disk of {}", path.display())))
        }
        _ => Ok(()),
    }
}
