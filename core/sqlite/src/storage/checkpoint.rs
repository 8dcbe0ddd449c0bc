//! Checkpoints: copying the WAL into the main file, off the apply thread. SQLite's automatic ones
//! are disabled.

use std::time::Duration;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, Result};
use rusqlite::ffi;

use crate::read::gate::ReaderGate;
use crate::state::meta::Applied;
use crate::storage::checkpointer::{CheckpointOutcome, Checkpointer, Mode, sync};
use crate::storage::database::{Database, Shared};
use crate::vfs::background::Background;

/// How many checkpoints precede the one that empties the write-ahead log, at most...
const PASSES: u32 = 4;
/// ...as long as one moves this many frames: the last one, for which everybody waits, has as few.
const FEW_FRAMES: u32 = 64;

impl Database {
    /// Moves what it can from the write-ahead log into the main file. Neither reads nor writes wait
    /// for it. Does nothing while an image is read.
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

    /// Makes everything that was applied survive a power cut, and returns what that is. Neither reads
    /// nor writes wait for it.
    ///
    /// Syncs SQLite's write-ahead log, as a commit with `synchronous=FULL` would do.
    ///
    /// # Errors
    /// `Closed`, or the disk failed and this node must stop.
    pub fn barrier(&self) -> Result<Applied> {
        self.shared.check()?;
        let checkpointer = self.shared.checkpointer.lock();
        // Read before the sync, which so covers it: what is published was handed to the file, and no
        // checkpoint takes it from there meanwhile.
        let applied = self.applied();
        let conn = checkpointer.connection()?;
        if !InjectedBug::PurgeWithoutBarrier.is_active() {
            let _background = Background::begin();
            sync(conn, ffi::SQLITE_FCNTL_JOURNAL_POINTER).map_err(|e| fail(&self.shared, e))?;
        }
        self.shared.publish_synced(applied.position)?;
        Ok(applied)
    }

    /// Moves everything into the main file, so that the next transaction writes over the write-ahead
    /// log from its beginning: it otherwise only grows under steady writes. New reads wait for up to
    /// `wait` (say 50 ms) for the old ones to end; if these do not, it gives up. Says whether it
    /// succeeded.
    ///
    /// # Errors
    /// `Closed`, or the disk failed and this node must stop.
    pub(crate) fn checkpoint_restart(&self, wait: Duration) -> Result<bool> {
        self.empty_wal(Mode::Restart, wait, false)
    }

    /// As [`Database::checkpoint_restart`], and leaves the write-ahead log's file empty. That takes
    /// longer: file systems wait for what they were writing of it.
    ///
    /// # Errors
    /// As [`Database::checkpoint_restart`].
    pub fn checkpoint_truncate(&self, wait: Duration) -> Result<bool> {
        self.empty_wal(Mode::Truncate, wait, false)
    }

    /// As [`Database::checkpoint_truncate`], but reads that have not ended after `wait` are
    /// interrupted. They begin again by themselves, once; the second time they fail with
    /// `BUSY_READ_INTERRUPTED`. That is what caps the life of a read transaction.
    ///
    /// # Errors
    /// As [`Database::checkpoint_restart`].
    pub fn checkpoint_interrupting(&self, wait: Duration) -> Result<bool> {
        self.empty_wal(Mode::Truncate, wait, true)
    }

    fn empty_wal(&self, mode: Mode, wait: Duration, interrupt: bool) -> Result<bool> {
        self.shared.check()?;
        let checkpointer = self.shared.checkpointer.lock();
        checkpointer.check_open()?;
        if self.shared.image.lock().strong_count() > 0 {
            return Ok(false);
        }
        Ok(self.shared.empty_wal(&checkpointer, mode, wait, interrupt, || Ok(()))?.is_some())
    }

    /// How far the write-ahead log is filled, in frames (pages), moved or not. None while somebody
    /// else uses the checkpointer.
    ///
    /// # Errors
    /// `Closed`, or the disk failed: a checkpoint would say so too.
    pub(crate) fn wal_frames(&self) -> Result<Option<u32>> {
        let Some(checkpointer) = self.shared.checkpointer.try_lock() else { return Ok(None) };
        Ok(checkpointer.run(Mode::Noop)?.map(|found| found.wal_frames))
    }
}

fn fail(shared: &Shared, error: Error) -> Error {
    // After a failed sync the state of the disk is unknown, so the node must stop.
    if error.kind() == quorumlite_base::error::ErrorKind::Closed {
        error
    } else {
        shared.fail_in_files(error)
    }
}

impl Shared {
    fn checkpoint_passive(&self, checkpointer: &Checkpointer) -> Result<CheckpointOutcome> {
        // Before pages are written, too: else these might go into another file.
        self.names.check().map_err(|e| self.fail(e))?;
        // Read before the checkpoint looks at the log, so a complete one covers it.
        let position = self.applied_position();
        let _background = Background::begin();
        let outcome =
            checkpointer.run(Mode::Passive).map_err(|e| fail(self, e))?.unwrap_or_default();
        if outcome.complete {
            self.publish_synced(position)?;
        }
        Ok(outcome)
    }

    /// A complete checkpoint that leaves the write-ahead log empty. No read and no write may run:
    /// the caller holds the gate and the write lock.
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

    /// Stops reads and writes for a moment, moves all of the write-ahead log into the main file and
    /// then, still in that moment, calls `f`. `None` if reads or writes did not make way.
    ///
    /// New reads wait for up to `wait` for the old ones to end (which are interrupted then, if
    /// `interrupt` says so), and as long again for the writer.
    pub(crate) fn empty_wal<T>(
        &self,
        checkpointer: &Checkpointer,
        mode: Mode,
        wait: Duration,
        interrupt: bool,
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
        // SQLite syncs the main file only where nothing was written meanwhile.
        sync(checkpointer.connection()?, ffi::SQLITE_FCNTL_FILE_POINTER)
            .map_err(|e| fail(self, e))?;
        let Some(gate) = self.readers.gate_within(wait, interrupt) else { return Ok(None) };
        let Some(_write) = self.write_lock.try_lock_for(wait) else { return Ok(None) };
        if self.complete(checkpointer, mode, &gate)? { f().map(Some) } else { Ok(None) }
    }
}
