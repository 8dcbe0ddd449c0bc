//! Measures, reserves and reclaims the [`Database`]'s disk space.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::disk::{Cause, Space};
use quorumlite_base::host::{ballast, files};
use rusqlite::ffi;
use tokio::sync::Notify;

use crate::storage::database::Database;
use crate::storage::usage::Usage;

/// How long truncating the WAL waits for running reads.
const GATE_WAIT: Duration = Duration::from_millis(500);

impl Database {
    /// The last measurement. Does no I/O.
    pub fn usage(&self) -> Usage {
        *self.shared.space.usage.lock()
    }

    /// Measures the disk and the files again. Only the writer counts pages.
    pub fn measure_disk(&self) -> Usage {
        let paths = &self.shared.files;
        let (disk, ballast) = (Space::at(&paths.folder), ballast::len(self.directory()));
        let (main_file, wal) = (files::len(&paths.main).unwrap_or(0), self.wal_bytes());
        let mut usage = self.shared.space.usage.lock();
        *usage = Usage { disk, main_file, wal, ballast, ..*usage };
        *usage
    }

    /// Measures only the disk, and counts the ballast as free.
    fn log_has_space(&self, bytes: u64) -> bool {
        Space::at(&self.shared.files.folder).is_none_or(|disk| {
            disk.free + ballast::len(self.directory()) >= bytes + disk.reserve() / 2
        })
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

    /// Sets [`Usage::quota`].
    pub fn set_quota(&self, quota: Option<u64>) {
        self.shared.space.usage.lock().quota = quota;
    }

    /// The text of `Status::space_warning`. Does no I/O.
    pub fn space_warning(&self) -> Option<String> {
        let paused = "the disk is full, so the node has paused: free space on that disk";
        let paused = self.health().get().is_full().then_some(paused);
        paused.or_else(|| self.usage().warning()).map(str::to_owned)
    }

    /// The entry that is halted or does not fit on the disk.
    pub fn blocked_index(&self) -> Option<u64> {
        self.health().get().full_at.or_else(|| Some(self.halted()?.index))
    }

    /// Wakes the task that manages disk space.
    pub fn space_task(&self) -> &Arc<Notify> {
        &self.shared.space.wake
    }

    /// Truncates the WAL and creates the ballast, where needed. Blocks.
    pub fn maintain_space(&self) {
        if self.usage().needs_truncation() {
            self.shrink_wal();
        }
        // This lock keeps the node from closing and releasing its directory.
        let checkpointer = self.shared.checkpointer.lock();
        let usage = self.measure_disk();
        if let Some(disk) = usage.disk.filter(|_| usage.needs_ballast())
            && checkpointer.check_open().and_then(|()| self.shared.names.check()).is_ok()
            && let Err(error) = ballast::create(self.directory(), disk.ballast())
        {
            tracing::info!(%error, "cannot create the file that reserves disk space");
            self.shared.space.usage.lock().ballast_failed = Cause::of(&error) == Cause::Other;
        }
        self.measure_disk();
    }

    /// Deletes the ballast and truncates the WAL after a transaction ran out of space. Blocks.
    pub fn reclaim_space(&self) -> Usage {
        self.shared.space.usage.lock().ran_out = true;
        ballast::release(self.directory());
        self.shrink_wal()
    }

    pub(crate) fn shrink_wal(&self) -> Usage {
        if !self.readers().is_wal_pinned()
            && let Err(error) = self.checkpoint_truncate(GATE_WAIT)
        {
            // A checkpoint itself stops the node if its error is fatal.
            tracing::debug!(%error, "cannot truncate the WAL");
        }
        self.measure_disk()
    }

    fn directory(&self) -> &Path {
        let folder = self.shared.files.folder.as_path();
        folder.parent().unwrap_or(folder)
    }
}

/// The error for a write that was not applied for lack of space.
pub fn no_space(reason: &str) -> Error {
    Error::new(ErrorKind::Sql, "SQLITE_FULL", format!("database or disk is full: {reason}"))
        .with_sqlite_code(ffi::SQLITE_FULL)
}
