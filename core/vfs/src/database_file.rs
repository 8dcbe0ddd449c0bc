//! [`DatabaseFile`]: turns SQLite's calls on a database file and its WAL into transactions.
//!
//! | | with a WAL | with a rollback journal |
//! |---|---|---|
//! | read transaction | a shared lock on a read mark | the `SHARED` lock |
//! | write transaction | the WAL's write lock | the `RESERVED` lock |
//! | commit | the write of a commit frame | `SQLITE_FCNTL_SYNC` |
//! | commit without pages | `SQLITE_FCNTL_COMMIT_PHASETWO` | the same |
//! | drop the page cache | another header of the index | another change counter |
//!
//! The real file is always in WAL mode. A connection sees the journal mode that the application has
//! chosen, and a change counter of its own. A new database is an empty file, for which SQLite always uses a
//! rollback journal.

use std::ffi::c_int;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite_base::error::Result;
use quorumlite_pages::{MAGIC, Shape, shows_wal};
use rusqlite::ffi;

use crate::connection::{Connection, Refusal};
use crate::dirty_pages::DirtyPages;
use crate::errors::{encrypted, exclusive_mode, report};
use crate::prediction::Prediction;
use crate::private_wal::PrivateWal;
use crate::spool::Spool;

// The locks of the WAL's index.
const WRITE_LOCK: c_int = 0;
const CHECKPOINT_LOCK: c_int = 1;
const FIRST_READ_LOCK: c_int = 3;

/// A result code of SQLite, other than `SQLITE_OK`.
pub(crate) type Status = std::result::Result<(), c_int>;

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
    /// The lock on the database file that SQLite believes it holds.
    level: c_int,
    is_reading: bool,
    prediction: Prediction,
    /// The commit of the current write transaction has been attempted.
    has_committed: bool,
    /// What `SQLITE_FCNTL_COMMIT_PHASETWO` reports, because SQLite ignores errors from unlocking.
    outcome: Status,

    is_immutable: bool,
    /// Whether the header said that the database uses a WAL when SQLite last saw it.
    shows_wal: bool,
    change_counter: u32,
    dirty: DirtyPages,

    pub(crate) wal: Option<PrivateWal>,
    /// The frame that SQLite must regard as the last one when the write transaction ends.
    last_frame: u32,
    /// SQLite will release the read lock and take it again, because the index has changed.
    is_retrying: bool,
    is_checkpointing: bool,
    /// SQLite has released the write lock, which is kept for a commit without pages.
    is_unlock_delayed: bool,
}

impl DatabaseFile {
    /// SQLite takes no locks on a file that `is_immutable`, so that reads one snapshot until it closes.
    pub(crate) fn new(connection: Connection, dir: PathBuf, is_immutable: bool) -> DatabaseFile {
        DatabaseFile {
            connection,
            dirty: DirtyPages::new(Spool::new(dir.clone())),
            dir,
            level: if is_immutable { ffi::SQLITE_LOCK_SHARED } else { ffi::SQLITE_LOCK_NONE },
            is_reading: false,
            prediction: Prediction::default(),
            has_committed: false,
            outcome: Ok(()),
            is_immutable,
            shows_wal: true,
            change_counter: 0,
            wal: None,
            last_frame: 0,
            is_retrying: false,
            is_checkpointing: false,
            is_unlock_delayed: false,
        }
    }

    /// Whether the database exists on any node.
    pub(crate) fn exists(&mut self) -> bool {
        let exists = self.begin_read(Prediction::default()).is_ok() && self.size() > 0;
        self.end_read();
        exists
    }

    fn has_pages(&self) -> bool {
        self.connection.shape().page_count > 0
    }

    pub(crate) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Status {
        if self.level == ffi::SQLITE_LOCK_NONE {
            // SQLite reads the page size when it opens the file.
            self.connection.guess_header(offset, buffer);
        } else {
            self.require_snapshot()?;
            let read = self.dirty.read(offset, buffer, |offset, buffer| {
                self.connection.read(offset, buffer)?;
                let shape = self.connection.shape();
                if offset < 100 && shape.page_count > 0 {
                    self.shows_wal = self.wal.is_some()
                        || !self.is_immutable && shows_wal(&self.connection.header()?);
                    personalize(offset, buffer, shape, self.shows_wal, self.change_counter);
                }
                Ok(())
            });
            self.check(read, ffi::SQLITE_IOERR_READ)?;
        }
        if offset + buffer.len() as u64 <= self.size() {
            Ok(())
        } else {
            Err(ffi::SQLITE_IOERR_SHORT_READ)
        }
    }

    pub(crate) fn write(&mut self, offset: u64, bytes: &[u8]) -> Status {
        self.require_snapshot()?;
        self.dirty.file_size = Some(self.size().max(offset + bytes.len() as u64));
        let written = self.dirty.write(offset, bytes, self.connection.shape().page_size as usize);
        self.check(written, ffi::SQLITE_IOERR_WRITE)
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        if self.is_reading {
            self.dirty.truncate(size);
        }
    }

    pub(crate) fn file_size(&mut self) -> std::result::Result<u64, c_int> {
        if self.level != ffi::SQLITE_LOCK_NONE && self.wal.is_none() {
            self.require_snapshot()?;
        }
        Ok(self.size())
    }

    fn size(&self) -> u64 {
        self.dirty.file_size.unwrap_or(self.connection.shape().bytes())
    }

    /// After it has closed its WAL, SQLite still has the `SHARED` lock and reads without a new one.
    fn require_snapshot(&mut self) -> Status {
        if self.is_reading {
            return Ok(());
        } else if self.wal.is_none() {
            return self.begin_read(Prediction::default()).map(drop);
        }
        self.check(Err(exclusive_mode()), ffi::SQLITE_IOERR_READ)
    }

    pub(crate) fn lock(&mut self, level: c_int, caller: &impl Caller) -> Status {
        match level {
            _ if self.wal.is_some() || level <= self.level => {}
            // SQLite will only read the header, and then open the WAL.
            ffi::SQLITE_LOCK_SHARED if self.shows_wal && self.has_pages() => {
                self.begin_read(Prediction::default())?;
            }
            ffi::SQLITE_LOCK_SHARED => _ = self.begin_read(caller.predict())?,
            ffi::SQLITE_LOCK_RESERVED => self.begin_write(caller)?,
            _ => {}
        }
        self.level = self.level.max(level);
        Ok(())
    }

    pub(crate) fn unlock(&mut self, level: c_int) {
        self.level = self.level.min(level);
        if self.wal.is_none() {
            self.end_write();
            if level == ffi::SQLITE_LOCK_NONE {
                self.end_read();
            }
        }
    }

    /// With a rollback journal, this is the last point at which a commit can fail. It also comes after
    /// a rollback, which has restored the change counter or has not touched it.
    pub(crate) fn sync(&mut self, caller: &impl Caller) -> Status {
        if self.has_committed || !self.dirty.uncommitted.contains(&1) {
            return Ok(());
        }
        let mut header = [0; 100];
        let word = |header: &[u8], at| u32::from_be_bytes(std::array::from_fn(|i| header[at + i]));
        let read = self.dirty.read_written(0, &mut header);
        self.check(read, ffi::SQLITE_IOERR_READ)?;
        if !header.starts_with(MAGIC) {
            return self.check(Err(encrypted()), ffi::SQLITE_IOERR_WRITE);
        } else if word(&header, 24) == self.change_counter && self.has_pages() {
            return Ok(());
        }
        let page_size = u32::from(header[16]) << 8 | u32::from(header[17]) << 16;
        let shape = Shape { page_size, page_count: word(&header, 28) };
        let mut numbers = std::mem::take(&mut self.dirty.uncommitted);
        if page_size != self.connection.shape().page_size {
            numbers = (1..=shape.page_count).collect();
        }
        let read = |number: u32, page: &mut [u8]| {
            self.dirty.read_written(u64::from(number - 1) * u64::from(page_size), page)
        };
        self.has_committed = true;
        let committed = self.connection.commit(shape, numbers, read, caller.keeps_reading());
        self.check(committed, ffi::SQLITE_IOERR_WRITE)?;
        self.shows_wal = header[18] == 2;
        self.change_counter = word(&header, 24);
        Ok(())
    }

    /// The last step of a commit.
    pub(crate) fn finish_commit(&mut self) -> Status {
        // In exclusive mode, SQLite increments the change counter only once.
        let has_lost_pages = self.dirty.uncommitted.first().is_some();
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

    pub(crate) fn open_wal(&mut self) {
        self.end_read();
        self.wal = Some(PrivateWal::new(Spool::new(self.dir.clone())));
    }

    pub(crate) fn close_wal(&mut self) {
        self.end_read();
        self.connection.invalidate_cache();
        // SQLite has also incremented the counter in its cache.
        self.wal = None;
        self.change_counter = self.change_counter.wrapping_add(1 << 31);
    }

    pub(crate) fn wal(&mut self) -> std::result::Result<&mut PrivateWal, c_int> {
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
        is_complete.then_some(()).ok_or(ffi::SQLITE_IOERR_SHORT_READ)
    }

    pub(crate) fn write_wal(&mut self, offset: u64, bytes: &[u8], caller: &impl Caller) -> Status {
        let (Some(wal), Shape { page_size, .. }) = (&mut self.wal, self.connection.shape()) else {
            return Err(ffi::SQLITE_IOERR_WRITE);
        };
        let written = wal.write(offset, bytes, page_size).and_then(|frames| {
            // After a spill, SQLite writes the headers of the frames again.
            let Some(frames) = frames.filter(|_| !self.has_committed) else { return Ok(()) };
            self.has_committed = true;
            let shape = Shape { page_size, page_count: frames.page_count };
            let offsets = &frames.offsets;
            let read = |number, page: &mut [u8]| wal.read(offsets[&number], page).map(drop);
            self.connection.commit(shape, offsets.keys().copied(), read, caller.keeps_reading())?;
            self.last_frame = frames.last;
            Ok(())
        });
        self.check(written, ffi::SQLITE_IOERR_WRITE)
    }

    /// Takes or releases a lock of the WAL's index, of which `flags` has the kind.
    pub(crate) fn lock_index(&mut self, lock: c_int, flags: c_int, caller: &impl Caller) -> Status {
        let takes = flags & ffi::SQLITE_SHM_LOCK != 0;
        let is_shared = flags & ffi::SQLITE_SHM_SHARED != 0;
        match lock {
            // A writer changes its read mark when it starts the WAL again.
            FIRST_READ_LOCK..
                if !is_shared || self.connection.is_writing() && !self.is_unlock_delayed => {}
            FIRST_READ_LOCK.. if self.is_retrying => self.is_retrying = !takes,
            FIRST_READ_LOCK.. if takes => {
                self.is_retrying = self.begin_read(caller.predict())?;
                self.wal.iter_mut().filter(|_| self.is_retrying).for_each(PrivateWal::drop_cache);
            }
            FIRST_READ_LOCK.. => self.end_read(),
            // Applications checkpoint so that they can copy the file, so this concerns the real one.
            CHECKPOINT_LOCK => {
                if takes {
                    self.checkpoint(false)
                        .or_else(|code| (code == ffi::SQLITE_BUSY).then_some(()).ok_or(code))?;
                }
                self.is_checkpointing = takes;
            }
            WRITE_LOCK if self.is_checkpointing && takes => self.checkpoint(true)?,
            WRITE_LOCK if takes => self.begin_write(caller)?,
            WRITE_LOCK => self.unlock_wal(caller),
            _ => {}
        }
        Ok(())
    }

    /// SQLite releases the WAL's write lock in the same way for a rollback and for a commit without
    /// pages. The commit is then followed by [`DatabaseFile::finish_commit`], and the rollback only by
    /// the end of the read transaction, which an open cursor can delay for any time.
    fn unlock_wal(&mut self, caller: &impl Caller) {
        if !self.connection.must_commit() || self.has_committed {
            self.end_write();
        } else if self.connection.attachment.is_logged() || !caller.keeps_reading() {
            self.is_unlock_delayed = true;
        } else if caller.is_rolling_back() {
            self.end_write();
        } else {
            // A confirmation changes nothing, so it does no harm if this is a rollback after all.
            let confirmed = self.connection.commit_without_pages();
            self.end_write();
            self.outcome = self.outcome.and(self.check(confirmed, ffi::SQLITE_IOERR_WRITE));
        }
    }

    /// With a rollback journal, SQLite does nothing for `PRAGMA wal_checkpoint`, but the real file has a WAL.
    pub(crate) fn prepare_checkpoint(&mut self) {
        if self.wal.is_none() && !self.is_reading {
            _ = self.checkpoint(true);
        }
    }

    fn checkpoint(&mut self, truncates: bool) -> Status {
        let is_complete = self.connection.checkpoint(truncates);
        self.check(is_complete, ffi::SQLITE_IOERR_FSYNC)?.then_some(()).ok_or(ffi::SQLITE_BUSY)
    }

    /// Returns whether SQLite must drop its cache.
    fn begin_read(&mut self, prediction: Prediction) -> std::result::Result<bool, c_int> {
        let begun = self.connection.begin_read(&prediction);
        let is_stale = self.check(begun, ffi::SQLITE_IOERR_RDLOCK)?;
        if is_stale {
            // A failed commit has incremented the counter in SQLite's cache.
            self.change_counter = self.change_counter.wrapping_add(2);
        }
        self.is_reading = true;
        self.prediction = prediction;
        Ok(is_stale)
    }

    fn end_read(&mut self) {
        if self.is_unlock_delayed {
            self.end_write();
        }
        self.prediction.learn(false);
        self.is_reading = false;
        self.connection.end_read();
        self.dirty.clear();
        self.wal.iter_mut().for_each(PrivateWal::end_read);
    }

    fn begin_write(&mut self, caller: &impl Caller) -> Status {
        self.require_snapshot()?;
        self.prediction.learn(true);
        let mut begun = self.connection.begin_write(|| caller.busy());
        // With several files, `finish_commit` comes too late: another file may have committed by then,
        // and with a super-journal SQLite ignores its result.
        if matches!(begun, Ok(Ok(()))) && caller.has_attached() {
            begun = self.connection.confirm_in_advance();
        }
        self.check(begun, ffi::SQLITE_IOERR_LOCK)?.map_err(|refusal| match refusal {
            Refusal::Busy => ffi::SQLITE_BUSY,
            Refusal::Stale => ffi::SQLITE_BUSY_SNAPSHOT,
        })?;
        self.outcome = Ok(());
        self.is_unlock_delayed = false;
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

    /// With an open cursor, one read transaction spans many commits. A snapshot that has moved for the
    /// write lock includes them all, so their private copies are no longer needed.
    fn discard_committed_pages(&mut self) {
        self.dirty.clear();
        if let Some(wal) = &mut self.wal {
            wal.discard_frames(self.connection.shape().page_size);
        }
    }

    fn end_write(&mut self) {
        let has_committed = std::mem::take(&mut self.has_committed);
        // After a rollback, SQLite's cache can have free pages that it has not restored.
        if !std::mem::take(&mut self.dirty.uncommitted).is_empty() {
            self.connection.invalidate_cache();
        }
        self.is_unlock_delayed = false;
        if !self.connection.is_writing() {
            return;
        }
        let ended = self.connection.end_write();
        self.outcome = self.check(ended, ffi::SQLITE_IOERR_WRITE);
        // SQLite must agree whether it has committed. A WAL that has started again has no last frame.
        let last_frame = self.wal.as_ref().map_or(self.last_frame, PrivateWal::last_frame);
        if last_frame != self.last_frame && (has_committed || last_frame != 0) {
            self.connection.invalidate_cache();
            self.outcome = Err(ffi::SQLITE_IOERR_WRITE);
        }
    }

    fn check<T>(&self, result: Result<T>, code: c_int) -> std::result::Result<T, c_int> {
        result.map_err(|error| report(self.connection.path(), &error, code))
    }
}

/// Puts a connection's own values into the part of the header that `buffer` has from `offset` on
/// (<https://www.sqlite.org/fileformat2.html#the_database_header>).
fn personalize(offset: u64, buffer: &mut [u8], shape: Shape, shows_wal: bool, counter: u32) {
    let mode = [1 + u8::from(shows_wal); 2];
    let counter = counter.to_be_bytes();
    let fields: [(usize, &[u8]); 4] =
        [(18, &mode), (24, &counter), (28, &shape.page_count.to_be_bytes()), (92, &counter)];
    for (at, value) in fields.into_iter().flat_map(|(start, values)| (start..).zip(values)) {
        if let Some(byte) = at.checked_sub(offset as usize).and_then(|at| buffer.get_mut(at)) {
            *byte = *value;
        }
    }
}
