//! Measures and reserves the disk space of the data directory.

use std::sync::Arc;

use quorumlite_base::host::ballast;
use quorumlite_base::host::disk::{Cause, Space};
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use tokio::sync::Notify;

use super::Database;
use crate::space::Usage;

impl Database {
    /// The last measurement. Does no I/O.
    pub fn usage(&self) -> Usage {
        *self.0.usage.lock()
    }

    /// Sets [`Usage::size`].
    pub fn set_size(&self, bytes: u64) {
        self.0.usage.lock().size = bytes;
    }

    /// Measures the disk again.
    pub fn measure_disk(&self) -> Usage {
        let disk = Space::at(&self.0.dir);
        let ballast = ballast::len(&self.0.dir);
        let mut usage = self.0.usage.lock();
        *usage = Usage { disk, ballast, ..*usage };
        *usage
    }

    /// Measures the disk, and releases the ballast if the log would not fit otherwise.
    fn log_has_space(&self, bytes: u64) -> bool {
        let fits =
            || Space::at(&self.0.dir).is_none_or(|space| space.free >= bytes + space.reserve() / 2);
        fits() || ballast::release(&self.0.dir) && fits()
    }

    /// Whether the log may grow by `bytes`. If not, the node reports a full disk until
    /// [`Database::recheck_refused_append`] finds otherwise.
    pub fn admit_append(&self, bytes: u64) -> bool {
        if self.log_has_space(bytes) {
            return true;
        }
        if self.health().get().refused_append.is_none() {
            tracing::warn!("the disk is full, so this node refuses log entries: free disk space");
        }
        let refused = Some((self.applied_index(), bytes));
        self.health().update(|condition| condition.refused_append = refused);
        self.space_task().notify_one();
        false
    }

    /// Forgets a refused append once it would fit, or the replica has advanced without it.
    pub fn recheck_refused_append(&self) {
        if let Some((applied, bytes)) = self.health().get().refused_append
            && (self.applied_index() > applied || self.log_has_space(bytes))
        {
            self.health().update(|condition| condition.refused_append = None);
        }
    }

    /// What to tell the operator, if space is running out. Does no I/O.
    pub fn space_warning(&self) -> Option<String> {
        let paused = "the disk is full, so the node has paused: free space on that disk";
        let short = "the disk is nearly full: delete data, or free space on that disk";
        let paused = self.health().get().is_full().then_some(paused);
        paused.or(self.usage().is_short().then_some(short)).map(str::to_owned)
    }

    /// Wakes the task that manages disk space.
    pub fn space_task(&self) -> &Arc<Notify> {
        &self.0.space_task
    }

    /// Creates the ballast if it is needed. Blocks.
    pub fn create_ballast(&self) {
        // This lock keeps the node from closing and releasing its directory.
        let _flushing = self.0.flushing.lock();
        let usage = self.measure_disk();
        if TemporaryFolder::contains(&self.0.dir) {
            self.0.usage.lock().ballast_failed = true;
        } else if let Some(disk) = usage.disk.filter(|_| usage.needs_ballast())
            && self.0.rows.on_file(|file| file.check_path()).is_ok()
            && let Err(error) = ballast::create(&self.0.dir, disk.ballast())
        {
            tracing::info!(%error, "cannot create the file that reserves disk space");
            self.0.usage.lock().ballast_failed = Cause::of(&error) == Cause::Other;
        }
        self.measure_disk();
    }
}
