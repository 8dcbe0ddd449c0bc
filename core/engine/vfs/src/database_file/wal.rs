//! SQLite's calls in WAL mode, on its [`PrivateWal`] and on the locks of that WAL's index.

use std::ffi::c_int;

use quorumlite_pages::Shape;
use rusqlite::ffi;

use super::{Caller, CommitPhase, DatabaseFile, ReadPhase, Status};
use crate::private_wal::PrivateWal;
use crate::spool::Spool;

// The locks of the WAL's index (<https://www.sqlite.org/walformat.html#wal_locks>).
const WRITE_LOCK: c_int = 0;
const CHECKPOINT_LOCK: c_int = 1;
const FIRST_READ_LOCK: c_int = 3;

impl DatabaseFile {
    pub(crate) fn open_wal(&mut self) {
        self.end_read();
        self.wal = Some(PrivateWal::new(Spool::new(self.dir.clone())));
    }

    pub(crate) fn close_wal(&mut self) {
        self.end_read();
        self.connection.invalidate_cache();
        self.wal = None;
        // Makes SQLite drop its page cache. The step is large so that the result differs from the
        // counter in that cache, which SQLite has incremented too.
        self.header.change_counter = self.header.change_counter.wrapping_add(1 << 31);
    }

    pub(crate) fn wal(&mut self) -> Status<&mut PrivateWal> {
        self.wal.as_mut().ok_or(ffi::SQLITE_IOERR)
    }

    pub(crate) fn read_wal(&mut self, offset: u64, buffer: &mut [u8]) -> Status {
        let page_size = self.connection.shape().page_size;
        if let Some(place) = self.wal()?.place_in_database(offset, page_size) {
            // The page may be beyond the end of a database that has shrunk since.
            return match self.read(place, buffer) {
                Err(ffi::SQLITE_IOERR_SHORT_READ) => Ok(()),
                read => read,
            };
        }
        let read = self.wal()?.read(offset, buffer);
        let is_complete = self.check(read, ffi::SQLITE_IOERR_READ)?;
        if is_complete { Ok(()) } else { Err(ffi::SQLITE_IOERR_SHORT_READ) }
    }

    /// Stores a write, and commits if it completes a commit frame. If that fails, so does the
    /// write, and SQLite rolls back.
    pub(crate) fn write_wal(&mut self, offset: u64, bytes: &[u8], caller: &impl Caller) -> Status {
        let page_size = self.connection.shape().page_size;
        let wal = self.wal.as_mut().ok_or(ffi::SQLITE_IOERR_WRITE)?;
        let frames = match wal.write(offset, bytes, page_size) {
            Ok(Some(frames)) => frames,
            Ok(None) => return Ok(()),
            Err(error) => return self.check(Err(error), ffi::SQLITE_IOERR_WRITE),
        };
        // If the transaction has outgrown SQLite's page cache and written frames early, SQLite
        // writes their headers again. That must not commit a second time.
        if self.commit_phase == CommitPhase::Attempted {
            return Ok(());
        }
        self.commit_phase = CommitPhase::Attempted;
        let shape = Shape { page_size, page_count: frames.page_count };
        let numbers = frames.offsets.keys().copied();
        let read = |number, page: &mut [u8]| wal.read(frames.offsets[&number], page).map(drop);
        let committed = self.connection.commit(shape, numbers, read, caller.keeps_reading());
        self.check(committed, ffi::SQLITE_IOERR_WRITE)?;
        self.last_frame = frames.last;
        Ok(())
    }

    /// Takes or releases a lock of the WAL's index, of which `flags` has the kind.
    pub(crate) fn lock_index(&mut self, lock: c_int, flags: c_int, caller: &impl Caller) -> Status {
        let takes = flags & ffi::SQLITE_SHM_LOCK != 0;
        let is_shared = flags & ffi::SQLITE_SHM_SHARED != 0;
        match lock {
            // An exclusive lock only serves to change the value of a read mark.
            FIRST_READ_LOCK.. if !is_shared => {}
            // A writer changes its read mark when it starts the WAL again.
            FIRST_READ_LOCK.. if self.sqlite_holds_write_lock() => {}
            FIRST_READ_LOCK.. if takes => self.lock_read_mark(caller)?,
            FIRST_READ_LOCK.. => self.unlock_read_mark(),
            CHECKPOINT_LOCK if takes => self.lock_for_checkpoint()?,
            CHECKPOINT_LOCK => self.holds_checkpoint_lock = false,
            // Only a checkpoint that must be complete takes both.
            WRITE_LOCK if takes && self.holds_checkpoint_lock => self.checkpoint(true)?,
            WRITE_LOCK if takes => self.begin_write(caller)?,
            WRITE_LOCK => self.unlock_wal(caller),
            _ => {}
        }
        Ok(())
    }

    fn sqlite_holds_write_lock(&self) -> bool {
        self.connection.is_writing() && self.commit_phase != CommitPhase::Undecided
    }

    fn lock_read_mark(&mut self, caller: &impl Caller) -> Status {
        if self.read_phase == ReadPhase::Relocking {
            self.read_phase = ReadPhase::Reading;
            return Ok(());
        }
        let is_stale = self.begin_read(self.predict(caller))?;
        if is_stale {
            self.read_phase = ReadPhase::Relocking;
            if let Some(wal) = &mut self.wal {
                wal.drop_cache();
            }
        }
        Ok(())
    }

    fn unlock_read_mark(&mut self) {
        if self.read_phase != ReadPhase::Relocking {
            self.end_read();
        }
    }

    /// Checkpoints the real file instead of the private WAL, because applications checkpoint so
    /// that they can copy the file.
    fn lock_for_checkpoint(&mut self) -> Status {
        match self.checkpoint(false) {
            // A passive checkpoint does what the readers allow.
            Ok(()) | Err(ffi::SQLITE_BUSY) => {}
            Err(code) => return Err(code),
        }
        self.holds_checkpoint_lock = true;
        Ok(())
    }

    /// SQLite releases the WAL's write lock in the same way for a rollback and for a commit without
    /// pages. The commit is then followed by [`DatabaseFile::finish_commit`], and the rollback only
    /// by the end of the read transaction, which an open cursor can delay for any time.
    fn unlock_wal(&mut self, caller: &impl Caller) {
        if !self.connection.must_commit() || self.commit_phase == CommitPhase::Attempted {
            self.end_write();
        } else if self.connection.attachment.is_logged() || !caller.keeps_reading() {
            self.commit_phase = CommitPhase::Undecided;
        } else if caller.is_rolling_back() {
            self.end_write();
        } else {
            // The node only confirms that the transaction ran on the current version. That changes
            // nothing, so it does no harm if this is a rollback after all.
            let confirmed = self.connection.commit_without_pages();
            self.end_write();
            let confirmed = self.check(confirmed, ffi::SQLITE_IOERR_WRITE);
            self.outcome = self.outcome.and(confirmed);
        }
    }
}
