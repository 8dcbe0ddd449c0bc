//! SQLite's calls with a rollback journal, when it locks and writes the database file itself.

use std::ffi::c_int;

use quorumlite_pages::MAGIC;
use rusqlite::ffi;

use super::{Caller, CommitPhase, DatabaseFile, Status};
use crate::errors::encrypted;
use crate::header::{self, HEADER_BYTES, OwnFields};
use crate::prediction::Prediction;

impl DatabaseFile {
    pub(crate) fn lock(&mut self, level: c_int, caller: &impl Caller) -> Status {
        if level <= self.level {
            return Ok(());
        }
        // With a WAL, the locks of its index begin the transactions.
        if self.wal.is_none() {
            match level {
                // SQLite will only read the header, and then open the WAL.
                ffi::SQLITE_LOCK_SHARED if self.header.shows_wal && self.connection.exists() => {
                    self.begin_read(Prediction::default())?;
                }
                ffi::SQLITE_LOCK_SHARED => _ = self.begin_read(self.predict(caller))?,
                ffi::SQLITE_LOCK_RESERVED => self.begin_write(caller)?,
                _ => {}
            }
        }
        self.level = level;
        Ok(())
    }

    pub(crate) fn unlock(&mut self, level: c_int) {
        self.level = self.level.min(level);
        if self.wal.is_some() {
            return;
        }
        self.end_write();
        // The application knows of no WAL, so it may copy the database file alone from now on.
        let writes_through = self.connection.may_be_copied && self.has_snapshot();
        if level == ffi::SQLITE_LOCK_NONE {
            if writes_through {
                self.connection.end_read_and_write_through();
            }
            self.end_read();
        } else if writes_through {
            self.connection.write_through_own_commit();
        }
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> Status {
        self.require_snapshot()?;
        self.dirty.file_size = Some(self.size().max(offset + bytes.len() as u64));
        let written = self.dirty.write(offset, bytes, self.connection.shape().page_size as usize);
        self.check(written, ffi::SQLITE_IOERR_WRITE)
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        if self.has_snapshot() {
            self.dirty.truncate(size);
        }
    }

    /// Commits the written pages. This is the last point at which a commit can fail.
    ///
    /// SQLite also syncs after a rollback. Only a commit leaves another change counter in the first
    /// page: a rollback has restored it, or has not touched it.
    pub(crate) fn sync(&mut self, caller: &impl Caller) -> Status {
        if self.commit_phase == CommitPhase::Attempted || !self.dirty.uncommitted.contains(&1) {
            return Ok(());
        }
        let mut header = [0; HEADER_BYTES];
        let read = self.dirty.read_written(0, &mut header);
        self.check(read, ffi::SQLITE_IOERR_READ)?;
        if !header.starts_with(MAGIC) {
            return self.check(Err(encrypted()), ffi::SQLITE_IOERR_WRITE);
        }
        let fields = OwnFields::of(&header);
        if fields.change_counter == self.header.change_counter && self.connection.exists() {
            return Ok(());
        }

        let shape = header::shape_of(&header);
        let mut numbers = std::mem::take(&mut self.dirty.uncommitted);
        if shape.page_size != self.connection.shape().page_size {
            // The written blocks have the old size.
            numbers = (1..=shape.page_count).collect();
        }
        let read = |number: u32, page: &mut [u8]| {
            self.dirty.read_written(u64::from(number - 1) * u64::from(shape.page_size), page)
        };
        self.commit_phase = CommitPhase::Attempted;
        let keeps_reading = caller.keeps_reading();
        // A snapshot that stays would keep the commit out of the file.
        self.connection.attachment.writes_through = self.connection.may_be_copied && !keeps_reading;
        let committed = self.connection.commit(shape, numbers, read, keeps_reading);
        self.check(committed, ffi::SQLITE_IOERR_WRITE)?;
        self.header = fields;
        Ok(())
    }

    /// SQLite does nothing for `PRAGMA wal_checkpoint` then, but the real file has a WAL.
    pub(crate) fn prepare_checkpoint(&mut self) {
        if self.wal.is_none() && !self.has_snapshot() {
            _ = self.checkpoint(true);
        }
    }
}
