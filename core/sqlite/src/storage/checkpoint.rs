//! Checkpoints: copying the WAL into the main file. SQLite's automatic ones are disabled. They run
//! in the background, and on the apply thread only if it writes faster than they copy.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::ballast;
use quorumlite_base::host::files;
use rusqlite::{Connection, ffi};

use crate::read::gate::{Eviction, ReaderGate};
use crate::runtime::internal;
use crate::state::meta::Applied;
use crate::state::storage_pragmas::auto_vacuum;
use crate::storage::checkpointer::{CheckpointOutcome, Checkpointer, Mode, sync};
use crate::storage::database::{Database, Shared};
use crate::vfs::background::Background;
use crate::vfs::disk_full::is_disk_full;

/// The maximum number of passive checkpoints before the blocking one.
const PASSES: u32 = 4;
/// They stop once a pass copies fewer frames than this, as the blocking one will then be short.
const FEW_FRAMES: u32 = 64;
/// How long the reader gate waits for the reads that are running.
pub(super) const GATE_WAIT: Duration = Duration::from_millis(100);
/// The WAL size above which writes wait for a checkpoint.
const MAX_WAL_BYTES: u64 = 32 << 20;
/// The pages written between two checks of that size.
const CHECK_PAGES: i32 = 256;
/// The same after reads have prevented the checkpoint.
const RETRY_PAGES: i32 = 4096;

impl Database {
    /// Runs a passive checkpoint, which blocks nothing. Skipped while an image exists.
    ///
    /// # Errors
    /// `Closed`, or the disk failed and this node must stop.
    pub fn checkpoint(&self) -> Result<CheckpointOutcome> {
        self.shared.check()?;
        let checkpointer = self.shared.checkpointer.lock();
        checkpointer.check_open()?;
        if self.shared.image.lock().strong_count() > 0 {
            return Ok(CheckpointOutcome::default());
        }
        self.shared.checkpoint_passive(&checkpointer)
    }

    /// Makes the applied state durable and returns it, without blocking reads or writes.
    ///
    /// Syncs SQLite's write-ahead log, as a commit with `synchronous=FULL` would do.
    ///
    /// # Errors
    /// `Closed`, or the disk failed and this node must stop.
    pub fn barrier(&self) -> Result<Applied> {
        self.shared.check()?;
        let checkpointer = self.shared.checkpointer.lock();
        // Read before the sync, so that the sync covers it: published commits are already in the
        // WAL, and no checkpoint runs meanwhile.
        let applied = self.applied();
        let conn = checkpointer.connection()?;
        if !InjectedBug::PurgeWithoutBarrier.is_active() {
            let _background = Background::begin();
            sync(conn, ffi::SQLITE_FCNTL_JOURNAL_POINTER).map_err(|e| fail(&self.shared, e))?;
        }
        self.shared.publish_synced(applied.position)?;
        Ok(applied)
    }

    /// Runs a full checkpoint so that the WAL restarts; otherwise steady writes grow it forever.
    /// Blocks new reads for up to `wait`, and returns false if running ones do not finish by then.
    ///
    /// # Errors
    /// `Closed`, or the disk failed and this node must stop.
    pub(crate) fn checkpoint_restart(&self, wait: Duration) -> Result<bool> {
        self.empty_wal(Mode::Restart, wait, Eviction::Never)
    }

    /// As [`Database::checkpoint_restart`], and truncates the WAL. That is slower, because the file
    /// system waits for pending writes.
    ///
    /// # Errors
    /// As [`Database::checkpoint_restart`].
    pub fn checkpoint_truncate(&self, wait: Duration) -> Result<bool> {
        self.empty_wal(Mode::Truncate, wait, Eviction::Never)
    }

    /// As [`Database::checkpoint_truncate`], but interrupts reads after `wait`, which bounds their
    /// lifetime. A read restarts once, and then fails with `BUSY_READ_INTERRUPTED`. Returns false
    /// without interrupting anything if a protected read keeps running.
    ///
    /// # Errors
    /// As [`Database::checkpoint_restart`].
    pub fn checkpoint_interrupting(&self, wait: Duration) -> Result<bool> {
        self.empty_wal(Mode::Truncate, wait, Eviction::UnlessProtected)
    }

    fn empty_wal(&self, mode: Mode, wait: Duration, eviction: Eviction) -> Result<bool> {
        self.shared.check()?;
        let checkpointer = self.shared.checkpointer.lock();
        checkpointer.check_open()?;
        if self.shared.image.lock().strong_count() > 0 {
            return Ok(false);
        }
        Ok(self.shared.empty_wal(&checkpointer, mode, wait, eviction, || Ok(()))?.is_some())
    }

    /// The number of WAL frames, checkpointed or not. `None` while the checkpointer is busy.
    ///
    /// # Errors
    /// `Closed`, or a disk failure that a checkpoint would also report.
    pub(crate) fn wal_frames(&self) -> Result<Option<u32>> {
        let Some(checkpointer) = self.shared.checkpointer.try_lock() else { return Ok(None) };
        Ok(checkpointer.run(Mode::Noop)?.map(|found| found.wal_frames))
    }
}

fn fail(shared: &Shared, error: Error) -> Error {
    if is_disk_full(&error) {
        // The WAL still has every page, so a later checkpoint can finish.
        _ = shared.files.folder.parent().is_some_and(ballast::release);
        return error;
    }
    // After a failed sync the state of the disk is unknown, so the node must stop.
    if error.kind() == quorumlite_base::error::ErrorKind::Closed {
        error
    } else {
        shared.fail_in_files(error)
    }
}

impl Shared {
    /// Call this after the settings were published. `writer` is the write connection.
    pub(crate) fn update_checkpoint_hints(&self, writer: &Connection) -> Result<()> {
        let when_idle = self.readers.secure_delete() || auto_vacuum(writer)? != 0;
        self.checkpoint_hints.when_idle.store(when_idle, Ordering::Relaxed);
        Ok(())
    }

    /// Truncates a large WAL, unless a read or an image needs it. The writer calls this between
    /// transactions, while it holds no lock.
    ///
    /// # Errors
    /// This node must stop.
    pub(crate) fn bound_wal(&self, writer: &Connection) -> Result<()> {
        // The counter may wrap, and starts again with a new connection.
        let written = internal::status(writer, ffi::SQLITE_DBSTATUS_CACHE_WRITE)?;
        let next_check = &self.checkpoint_hints.next_check;
        if (1..=RETRY_PAGES).contains(&next_check.load(Ordering::Relaxed).wrapping_sub(written)) {
            return Ok(());
        }
        let is_due = || {
            files::len(&self.files.wal).is_ok_and(|bytes| bytes > MAX_WAL_BYTES)
                && self.image().is_none()
                && !self.readers.has_long_reads()
        };
        let mut pages = CHECK_PAGES;
        if is_due() {
            let checkpointer = self.checkpointer.lock();
            // The lock's last holder may have truncated the WAL or made an image.
            if is_due() {
                let (mode, eviction) = (Mode::Truncate, Eviction::Never);
                let emptied = self.empty_wal(&checkpointer, mode, GATE_WAIT, eviction, || Ok(()));
                pages = if matches!(emptied, Ok(Some(()))) { CHECK_PAGES } else { RETRY_PAGES };
            }
        }
        next_check.store(written.wrapping_add(pages), Ordering::Relaxed);
        self.check()
    }

    fn checkpoint_passive(&self, checkpointer: &Checkpointer) -> Result<CheckpointOutcome> {
        // Also check before writing, or pages might go to another file.
        self.names.check().map_err(|e| self.fail(e))?;
        // Read this first, so that a complete checkpoint covers it.
        let position = self.applied_position();
        let _background = Background::begin();
        let outcome =
            checkpointer.run(Mode::Passive).map_err(|e| fail(self, e))?.unwrap_or_default();
        if outcome.complete {
            self.publish_synced(position)?;
        }
        Ok(outcome)
    }

    /// Checkpoints and truncates the WAL. The caller holds the gate and the write lock.
    pub(crate) fn truncate(&self, checkpointer: &Checkpointer, gate: &ReaderGate) -> Result<bool> {
        self.complete(checkpointer, Mode::Truncate, gate)
    }

    fn complete(
        &self,
        checkpointer: &Checkpointer,
        mode: Mode,
        _gate: &ReaderGate,
    ) -> Result<bool> {
        let Some(outcome) = checkpointer.run(mode).map_err(|e| fail(self, e))? else {
            return Ok(false);
        };
        if outcome.complete {
            self.publish_synced(self.applied_position())?;
        }
        Ok(outcome.complete)
    }

    /// Blocks reads and writes, checkpoints the whole WAL and calls `f` before unblocking them.
    ///
    /// Waits up to `wait` for running reads, then interrupts them as `eviction` allows, and waits
    /// as long again for the writer. Returns `None` if either is still busy.
    pub(crate) fn empty_wal<T>(
        &self,
        checkpointer: &Checkpointer,
        mode: Mode,
        wait: Duration,
        eviction: Eviction,
        f: impl FnOnce() -> Result<T>,
    ) -> Result<Option<T>> {
        // Do most of the work without blocking. Each pass copies the writes made during the
        // previous one.
        let mut before = 0;
        for _ in 0..PASSES {
            let done = self.checkpoint_passive(checkpointer)?.checkpointed_frames;
            if done.saturating_sub(before) < FEW_FRAMES {
                break;
            }
            before = done;
        }
        // SQLite syncs the main file only if there were no concurrent writes.
        sync(checkpointer.connection()?, ffi::SQLITE_FCNTL_FILE_POINTER)
            .map_err(|e| fail(self, e))?;
        let Some(gate) = self.readers.gate_within(wait, eviction) else { return Ok(None) };
        let Some(_write) = self.write_lock.try_lock_for(wait) else { return Ok(None) };
        if self.complete(checkpointer, mode, &gate)? { f().map(Some) } else { Ok(None) }
    }
}
