//! [`DatabaseFile`]: turns SQLite's calls on a database file and its WAL into transactions.
//!
//! | | with a WAL (`wal.rs`) | with a rollback journal (`journal.rs`) |
//! |---|---|---|
//! | read transaction | a shared lock on a read mark | the `SHARED` lock |
//! | write transaction | the WAL's write lock | the `RESERVED` lock |
//! | commit | the write of a commit frame | `SQLITE_FCNTL_SYNC` |
//! | commit without pages | `SQLITE_FCNTL_COMMIT_PHASETWO` | the same |
//! | drop the page cache | another header of the index | another change counter |
//!
//! The real file is always in WAL mode, whatever SQLite sees (`header.rs`). A new database is an
//! empty file, for which SQLite always uses a rollback journal.

mod journal;
mod wal;

use std::ffi::c_int;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite_pages::shows_wal;
use rusqlite::ffi;

use crate::connection::{Connection, Refusal};
use crate::dirty_pages::DirtyPages;
use crate::errors::{exclusive_mode, report};
use crate::header::{HEADER_BYTES, OwnFields};
use crate::prediction::Prediction;
use crate::private_wal::PrivateWal;
use crate::spool::Spool;

/// See [`DatabaseFile::reads_in_bulk`].
const BULK_BYTES: u64 = 1 << 20;

/// The error is a result code of SQLite, other than `SQLITE_OK`.
pub(crate) type Status<T = ()> = Result<T, c_int>;

/// What a file can ask the SQLite connection that is calling it.
pub(crate) trait Caller {
    /// Whether the transaction that is beginning will write.
    fn predict(&self) -> Prediction;
    /// Whether the read transaction may continue after the commit.
    fn keeps_reading(&self) -> bool;
    /// Whether a `ROLLBACK` statement is running. Errors roll back without one.
    fn is_rolling_back(&self) -> bool;
    /// Whether the connection may have attached another database.
    fn has_attached(&self) -> bool;
    /// Runs the busy handler. Returns how long it wants to wait, or `None` if it gives up.
    fn busy(&self) -> Option<Duration>;
}

pub(crate) struct DatabaseFile {
    pub(crate) connection: Connection,
    /// The folder for large transactions.
    dir: PathBuf,
    is_immutable: bool,
    header: OwnFields,

    read_phase: ReadPhase,
    /// How much the read transaction has not found in SQLite's cache.
    read_bytes: u64,
    prediction: Prediction,
    commit_phase: CommitPhase,
    /// What `SQLITE_FCNTL_COMMIT_PHASETWO` reports, because SQLite ignores errors from unlocking.
    outcome: Status,

    /// The lock on the database file that SQLite believes it holds.
    level: c_int,
    dirty: DirtyPages,

    pub(crate) wal: Option<PrivateWal>,
    /// The frame that SQLite must regard as the last one when the write transaction ends.
    last_frame: u32,
    holds_checkpoint_lock: bool,
}

/// How far SQLite's read transaction has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadPhase {
    Idle,
    /// It has its snapshot. But SQLite will release the read lock and take it again, because the
    /// header of the WAL's index has changed.
    Relocking,
    Reading,
}

/// How far the commit of SQLite's write transaction has come. A read transaction can span many.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommitPhase {
    /// SQLite has not asked for one, or has no write transaction.
    NotBegun,
    /// SQLite has released the WAL's write lock without having written a page. The node's lock is
    /// kept until it is clear whether that was a commit or a rollback.
    Undecided,
    /// The pages have been sent, with or without success, and must not be sent again.
    Attempted,
}

impl DatabaseFile {
    /// SQLite takes no locks on a file that `is_immutable`, so that reads one snapshot until it
    /// closes.
    pub(crate) fn new(connection: Connection, dir: PathBuf, is_immutable: bool) -> DatabaseFile {
        DatabaseFile {
            connection,
            dirty: DirtyPages::new(Spool::new(dir.clone())),
            dir,
            is_immutable,
            header: OwnFields { shows_wal: true, change_counter: 0 },
            read_phase: ReadPhase::Idle,
            read_bytes: 0,
            prediction: Prediction::default(),
            commit_phase: CommitPhase::NotBegun,
            outcome: Ok(()),
            level: if is_immutable { ffi::SQLITE_LOCK_SHARED } else { ffi::SQLITE_LOCK_NONE },
            wal: None,
            last_frame: 0,
            holds_checkpoint_lock: false,
        }
    }

    /// Whether the database exists on any node.
    pub(crate) fn exists(&mut self) -> bool {
        let exists = self.begin_read(Prediction::default()).is_ok() && self.size() > 0;
        self.end_read();
        exists
    }

    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Status {
        if self.level == ffi::SQLITE_LOCK_NONE {
            // SQLite reads the page size when it opens the file.
            self.connection.guess_header(offset, buffer);
        } else {
            self.require_snapshot()?;
            self.read_snapshot(offset, buffer)?;
            self.read_bytes += buffer.len() as u64;
        }
        if offset + buffer.len() as u64 > self.size() {
            return Err(ffi::SQLITE_IOERR_SHORT_READ);
        }
        Ok(())
    }

    /// Whether the transaction has read so much that further large values should stay out of
    /// SQLite's cache, where they would cost a copy and displace other pages.
    pub(crate) fn reads_in_bulk(&self) -> bool {
        self.read_bytes > BULK_BYTES
    }

    /// Reads what SQLite has written itself, and the snapshot where it has not.
    fn read_snapshot(&mut self, offset: u64, buffer: &mut [u8]) -> Status {
        let read = self.dirty.read(offset, buffer, |offset, buffer| {
            self.connection.read(offset, buffer)?;
            let page_count = self.connection.shape().page_count;
            if offset < HEADER_BYTES as u64 && page_count > 0 {
                self.header.shows_wal = self.wal.is_some()
                    || (!self.is_immutable && shows_wal(&self.connection.header()?));
                self.header.write_into(offset as usize, buffer, page_count);
            }
            Ok(())
        });
        // After an interruption, a query's transaction stays open for a thread that may wait.
        let may_block = !self.connection.client.never_blocks;
        self.check(read, if may_block { ffi::SQLITE_IOERR_READ } else { ffi::SQLITE_INTERRUPT })
    }

    pub(crate) fn file_size(&mut self) -> Status<u64> {
        if self.level != ffi::SQLITE_LOCK_NONE && self.wal.is_none() {
            self.require_snapshot()?;
        }
        Ok(self.size())
    }

    fn size(&self) -> u64 {
        self.dirty.file_size.unwrap_or(self.connection.shape().bytes())
    }

    /// The last step of a commit.
    pub(crate) fn finish_commit(&mut self) -> Status {
        // In exclusive mode, SQLite increments the change counter only once, so that its later
        // commits look like rollbacks.
        let has_lost_pages = !self.dirty.uncommitted.is_empty();
        if self.connection.must_commit() && !has_lost_pages && self.outcome.is_ok() {
            let committed = self.connection.commit_without_pages();
            self.check(committed, ffi::SQLITE_IOERR_WRITE).inspect_err(|_| self.end_write())?;
        }
        self.end_write();
        if has_lost_pages {
            self.dirty.clear();
            return self.check(Err(exclusive_mode()), ffi::SQLITE_IOERR_WRITE);
        }
        std::mem::replace(&mut self.outcome, Ok(()))
    }

    /// Checkpoints the real file.
    fn checkpoint(&mut self, truncates: bool) -> Status {
        let is_complete = self.connection.checkpoint(truncates);
        if self.check(is_complete, ffi::SQLITE_IOERR_FSYNC)? {
            Ok(())
        } else {
            Err(ffi::SQLITE_BUSY)
        }
    }

    fn has_snapshot(&self) -> bool {
        self.read_phase != ReadPhase::Idle
    }

    fn require_snapshot(&mut self) -> Status {
        if self.has_snapshot() {
            return Ok(());
        }
        if self.wal.is_some() {
            return self.check(Err(exclusive_mode()), ffi::SQLITE_IOERR_READ);
        }
        // After it has closed its WAL, SQLite still has the `SHARED` lock, and takes no new one.
        self.begin_read(Prediction::default()).map(drop)
    }

    /// A speculative transaction takes no lock, so it can skip the search for its statement.
    fn predict(&self, caller: &impl Caller) -> Prediction {
        if self.connection.is_speculative { Prediction::default() } else { caller.predict() }
    }

    /// Returns whether SQLite must drop its cache.
    fn begin_read(&mut self, prediction: Prediction) -> Status<bool> {
        let begun = self.connection.begin_read(&prediction);
        if begun.is_err() {
            // SQLite does not end a read that has not begun.
            self.connection.become_idle();
        }
        let is_stale = self.check(begun, ffi::SQLITE_IOERR_RDLOCK)?;
        if is_stale {
            // By two, because a failed commit has incremented the counter in SQLite's cache.
            self.header.change_counter = self.header.change_counter.wrapping_add(2);
        }
        self.read_phase = ReadPhase::Reading;
        self.prediction = prediction;
        Ok(is_stale)
    }

    fn end_read(&mut self) {
        if self.commit_phase == CommitPhase::Undecided {
            // No `finish_commit` has come, so it was a rollback.
            self.end_write();
        }
        self.prediction.learn(false);
        self.read_phase = ReadPhase::Idle;
        self.read_bytes = 0;
        self.connection.end_read();
        self.connection.become_idle();
        self.dirty.clear();
        if let Some(wal) = &mut self.wal {
            wal.end_read();
        }
    }

    fn begin_write(&mut self, caller: &impl Caller) -> Status {
        self.require_snapshot()?;
        self.prediction.learn(true);
        let mut begun = self.connection.begin_write(|| caller.busy());
        // With several files, `finish_commit` comes too late: another file may have committed by
        // then, and with a super-journal SQLite ignores its result.
        if matches!(begun, Ok(Ok(()))) && caller.has_attached() {
            begun = self.connection.confirm_in_advance();
        }
        match self.check(begun, ffi::SQLITE_IOERR_LOCK)? {
            Ok(()) => {}
            Err(Refusal::Busy) => return Err(ffi::SQLITE_BUSY),
            Err(Refusal::Stale) => return Err(ffi::SQLITE_BUSY_SNAPSHOT),
        }

        self.outcome = Ok(());
        if self.commit_phase == CommitPhase::Undecided {
            self.commit_phase = CommitPhase::NotBegun;
        }
        if !self.connection.is_speculative {
            self.discard_committed_pages();
        }
        if let Some(wal) = &mut self.wal {
            wal.begin_write();
            self.last_frame = wal.last_frame();
        } else {
            self.connection.checkpoint_at_first_lock();
        }
        Ok(())
    }

    /// With an open cursor, one read transaction spans many commits. A snapshot that has moved for
    /// the write lock includes them all, so their private copies are no longer needed.
    fn discard_committed_pages(&mut self) {
        self.dirty.clear();
        if let Some(wal) = &mut self.wal {
            wal.discard_frames(self.connection.shape().page_size);
        }
    }

    fn end_write(&mut self) {
        let was_attempted = self.commit_phase == CommitPhase::Attempted;
        self.commit_phase = CommitPhase::NotBegun;
        // After a rollback, SQLite's cache can have free pages that it has not restored.
        if !self.dirty.uncommitted.is_empty() {
            self.dirty.uncommitted.clear();
            self.connection.invalidate_cache();
        }
        if !self.connection.is_writing() {
            return;
        }
        let ended = self.connection.end_write();
        self.outcome = self.check(ended, ffi::SQLITE_IOERR_WRITE);

        // SQLite must agree with the node on whether it has committed.
        let Some(wal) = &self.wal else { return };
        let last_frame = wal.last_frame();
        let has_only_restarted = last_frame == 0 && !was_attempted;
        if last_frame != self.last_frame && !has_only_restarted {
            self.connection.invalidate_cache();
            self.outcome = Err(ffi::SQLITE_IOERR_WRITE);
        }
    }

    /// Reports an error, and turns it into `code` unless it has a more specific one.
    fn check<T>(&self, result: quorumlite_base::error::Result<T>, code: c_int) -> Status<T> {
        result.map_err(|error| report(self.connection.path(), &error, code))
    }
}
