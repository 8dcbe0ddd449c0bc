//! [`Writer`]: the only one who changes the files of a database.

mod checkpoint;
mod detach;
mod new_file;
mod recovery;
mod transaction;
mod write_through;

use std::collections::BTreeMap;
use std::io;

use quorumlite_base::host::folder::{FileId, TrackedPath};

pub(crate) use self::new_file::NewFile;
pub use self::transaction::Transaction;
use self::write_through::WrittenThrough;
use crate::checksum_file::Stamp;
use crate::error::{Error, Result};
use crate::file::at;
use crate::files::{Files, Paths};
use crate::origin::Origin;
use crate::page::{Pages, Position, Shape, page_checksum};
use crate::wal::{self, WalState};
use crate::wal_index::{Header, MARKS, UNUSED_MARK};

/// Applies commits to a database, and checkpoints it. It holds SQLite's write lock for as long as
/// it lives, and 8 bytes of memory for each page.
///
/// No call waits for a reader. Dropping a writer leaves the files as a crash would, which is safe.
pub struct Writer {
    paths: Paths,
    files: Files,
    /// The files as they were opened.
    tracked: Vec<TrackedPath>,
    /// The database file as this writer has left it, unless a checkpoint has failed.
    stamp: Option<Stamp>,
    state: WalState,
    /// The counter in the last published index header.
    change: u32,
    /// The last frame of each page in the WAL.
    frames: BTreeMap<u32, u32>,
    /// The checksum of each page, wherever it is, and their sum.
    checksums: Vec<u64>,
    sum: u64,
    position: Option<Position>,
    /// The checksum file does not describe the database file. It is rewritten only once the
    /// position is known, or readers would accept damaged pages.
    has_stale_checksums: bool,
    /// The WAL file has the header of `state`, and that is synced.
    has_wal_header: bool,
    /// The WAL file has no bytes.
    has_truncated_wal: bool,
    /// Until the first sync, the number of frames that an earlier writer has left.
    inherited_frames: Option<u32>,
    /// This writer has created the database file, and has synced it and its name.
    has_created_file: bool,
    /// A recovery would not find all frames, so commits are durable only in the database file.
    has_damaged_wal: bool,
    has_failed_sync: bool,
    /// The position at which the files were opened, if they were sealed and so are durable.
    sealed: Option<Position>,
    /// The position at this writer's last sync of the WAL.
    synced: Option<Position>,
    /// The WAL at that sync. Each commit and each restart leads to another.
    synced_wal: Option<WalState>,
    written_through: WrittenThrough,
}

impl Writer {
    /// The last commit. It is `None` while the files match no position that this writer has seen.
    pub fn position(&self) -> Option<Position> {
        self.position
    }

    /// The size of the WAL's frames in bytes, by which the caller decides when to checkpoint.
    pub fn wal_bytes(&self) -> u64 {
        self.state.end_of(self.state.frames) - self.state.end_of(0)
    }

    /// The size of the WAL file in bytes, which keeps some space after it is rewound.
    pub(crate) fn wal_file_bytes(&self) -> u64 {
        self.files.wal.len().unwrap_or(0)
    }

    /// A value that changes whenever the WAL is rewound.
    pub(crate) fn wal_salt(&self) -> [u8; 8] {
        self.state.salt
    }

    /// The offset in the WAL's index that the readers of the oldest snapshot have locked.
    pub(crate) fn oldest_read_lock(&self) -> Result<Option<u64>> {
        // Readers of the database file alone do not hold a WAL that has been copied there.
        let first_mark = usize::from(!self.has_unmerged_frames());
        self.files.index.oldest_lock(first_mark..MARKS)
    }

    /// How many bytes of frames the WAL file can take without growing, if no reader delays its
    /// restart.
    pub(crate) fn spare_wal_bytes(&self) -> u64 {
        let frames = if self.has_unmerged_frames() { self.state.frames } else { 0 };
        self.files.wal.len().map_or(0, |bytes| bytes.saturating_sub(self.state.end_of(frames)))
    }

    /// The checksum of each page, in order. Comparing them shows which pages another replica lacks.
    pub fn page_checksums(&self) -> &[u64] {
        &self.checksums
    }

    /// Makes `position` the current one if it has the checksum of the files, and returns whether it
    /// has. This is also how an existing file is adopted.
    pub fn identify(&mut self, position: Position) -> Result<bool> {
        let matches = position.checksum == self.checksum();
        if matches {
            self.publish(Some(position))?;
        }
        Ok(matches)
    }

    /// Reads the whole database, and returns the numbers of the pages that are damaged. A
    /// [`Transaction`] can then replace them with those of another replica. Other damage to the WAL
    /// makes the next [`Writer::sync`] empty it.
    pub fn find_damage(&mut self) -> Result<Vec<u32>> {
        self.check_wal()?;
        let actual = self.scan()?;
        // The damage may be in a copy that a checkpoint has made, so the next one makes them all
        // again.
        self.files.index.set_backfilled(0);
        // Or it may be in the checksum file.
        self.has_stale_checksums = true;
        self.publish(self.position)?;
        let mut damaged = Vec::new();
        for (number, (actual, expected)) in (1..).zip(actual.iter().zip(&self.checksums)) {
            if actual != expected {
                damaged.push(number);
            }
        }
        Ok(damaged)
    }

    /// Tells the readers the position again if its record is damaged, since they cannot begin
    /// without it.
    pub(crate) fn repair_position(&mut self) -> Result<()> {
        let stored = match self.files.index.header() {
            Some(header) => self.files.checksums.position(&header)?,
            None => None,
        };
        if stored != self.position {
            self.publish(self.position)?;
        }
        Ok(())
    }

    /// Checks that none of the files has been deleted or replaced.
    ///
    /// # Errors
    /// `Io`, with the error of `quorumlite_base::host::folder::replaced`.
    pub fn check_paths(&self) -> Result<()> {
        for file in &self.tracked {
            file.check().map_err(at(file.path()))?;
        }
        Ok(())
    }

    /// Whether the WAL has frames that the database file lacks.
    pub fn has_unmerged_frames(&self) -> bool {
        self.files.index.backfilled() < self.state.frames
    }

    /// Whether the files are as [`Writer::close`] has left them, so that closing them again needs
    /// no sync.
    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed.is_some() && self.sealed == self.position
    }

    pub(crate) fn has_truncated_wal(&self) -> bool {
        self.has_truncated_wal
    }

    pub(crate) fn has_failed_sync(&self) -> bool {
        self.has_failed_sync
    }

    /// Whether the database file, its checksums, its WAL and its index are still those that were
    /// opened.
    pub(crate) fn is_in_place(&self) -> bool {
        self.check_paths().is_ok()
    }

    pub(crate) fn has_damaged_wal(&self) -> bool {
        self.has_damaged_wal
    }

    /// The database file as this writer has left it, unless a checkpoint has failed.
    pub(crate) fn stamp(&self) -> Option<Stamp> {
        self.stamp
    }

    pub(crate) fn file_id(&self) -> Result<FileId> {
        self.files.database.id()
    }

    pub(crate) fn set_origin(&self, origin: Origin) -> Result<()> {
        self.files.checksums.set_origin(origin)
    }

    /// Says that every page is right, so that the checksum file may describe them all.
    pub(crate) fn trust_content(&mut self) -> Result<()> {
        self.refresh_checksums(self.state.shape.page_count, |_| false)?;
        self.has_stale_checksums = false;
        Ok(())
    }

    /// Tells the readers that the current content is that of `position`.
    fn publish(&mut self, position: Option<Position>) -> Result<()> {
        if position.is_some() {
            self.trust_content()?;
        }
        let header = self.prepare_header(&self.state, position)?;
        self.files.index.publish(&header);
        self.change = header.change();
        self.position = position;
        Ok(())
    }

    /// Finds out whether a recovery would find all frames.
    fn check_wal(&mut self) -> Result<()> {
        let frames = match wal::recover(&self.files.wal)? {
            Some(found) if found.state.salt == self.state.salt => found.state.frames,
            _ => 0,
        };
        self.has_damaged_wal = frames < self.state.frames;
        Ok(())
    }

    /// The checksums of the pages as they are on disk.
    fn scan(&self) -> Result<Vec<u64>> {
        let mut page = self.state.shape.zeros();
        let checksum = |number| {
            self.read_unverified(number, &mut page)?;
            Ok(page_checksum(number, &page))
        };
        (1..=self.state.shape.page_count).map(checksum).collect()
    }

    fn read_unverified(&self, number: u32, page: &mut [u8]) -> Result<()> {
        match self.frames.get(&number) {
            Some(frame) => self.state.read(&self.files.wal, *frame, page),
            None => self.files.read_database(self.state.shape, number, page),
        }
    }

    fn read_verified(&self, number: u32, page: &mut [u8]) -> Result<()> {
        self.state.shape.check_page(number, page)?;
        self.read_unverified(number, page)?;
        if page_checksum(number, page) == self.checksums[number as usize - 1] {
            Ok(())
        } else {
            Err(Error::DamagedPage(number))
        }
    }

    /// Returns the next index header, after recording its position for the readers.
    fn prepare_header(&self, state: &WalState, position: Option<Position>) -> Result<Header> {
        let header = Header::new(state, self.change.wrapping_add(1));
        if let Some(position) = position {
            self.files.checksums.set_position(&header, position)?;
        }
        Ok(header)
    }

    /// Runs `sync`, unless one has failed. The system then drops the data, and reports later syncs
    /// as successful (Rebello et al., "Can Applications Recover from fsync Failures?", ATC 2020).
    fn guard_sync(&mut self, sync: impl FnOnce(&Writer) -> Result<()>) -> Result<()> {
        self.check_not_failed()?;
        sync(self).inspect_err(|_| self.has_failed_sync = true)
    }

    fn sync_checksums(&mut self) -> Result<()> {
        self.guard_sync(|writer| writer.files.checksums.0.sync())
    }

    fn check_not_failed(&self) -> Result<()> {
        if self.has_failed_sync {
            Err(at(&self.paths.database)(io::Error::other("an earlier sync has failed")))
        } else {
            Ok(())
        }
    }
}

/// The value for a read mark that nobody holds, when snapshots may include `frames`. The first mark
/// always has one, for readers that may not write to the index.
fn free_mark(mark: usize, frames: u32) -> u32 {
    if mark == 1 { frames } else { UNUSED_MARK }
}

impl Pages for Writer {
    fn shape(&self) -> Shape {
        self.state.shape
    }

    fn checksum(&self) -> u64 {
        self.sum.wrapping_add(self.state.shape.checksum())
    }

    fn read(&mut self, number: u32, page: &mut [u8]) -> Result<()> {
        self.read_verified(number, page)
    }
}
