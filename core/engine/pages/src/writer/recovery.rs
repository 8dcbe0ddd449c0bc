//! Creates or opens a database: locks it, recovers the WAL, and only then judges its content.

use std::path::Path;
use std::{fs, io};

use quorumlite_base::host::folder::{FileId, TrackedPath};

use super::{Writer, WrittenThrough, free_mark};
use crate::checksum_file::Stamp;
use crate::error::{Error, Result};
use crate::file::{File, Lock, at};
use crate::files::{Files, Paths, remove, remove_journals};
use crate::lock_file::{LockFile, PLAIN_SHARED_BYTES};
use crate::page::{
    MAGIC, Pages, Position, Shape, empty_database, is_page_size, page_checksum, sum_of_checksums,
    unpack_page_size,
};
use crate::wal::{self, Recovered, WalState};
use crate::wal_index::MARKS;

impl Writer {
    /// Creates a database without tables, whose pages are the same on every machine. Its position
    /// is not set yet: see [`Writer::identify`]. After a crash during this call, call it again.
    ///
    /// # Errors
    /// `Malformed` for an invalid page size; `Locked`; `Io`, which is `AlreadyExists` unless the
    /// file is missing or empty.
    pub fn create(paths: &Paths, page_size: u32) -> Result<Writer> {
        let shape = Shape { page_size, page_count: 1 }.check()?;
        // The file is filled in place, because a plain SQLite may already have it open.
        let mut options = fs::File::options();
        let open = || File::open(&paths.database, options.read(true).write(true).create(true));
        let database = LockFile::open(&paths.database, true, None, open)?;
        // Our own readers may still have a file open that another program has truncated.
        let is_unused = database.try_lock(PLAIN_SHARED_BYTES, Lock::Exclusive)?;
        // An empty checksum file marks a creation that has not finished.
        let is_unfinished = is_unused
            && file_size(&paths.checksums)? == Some(0)
            && database.len()? <= shape.bytes()
            && !has_content(paths, "-wal")?;
        if database.len()? > 0 && !is_unfinished {
            return Err(at(&paths.database)(io::ErrorKind::AlreadyExists.into()));
        }
        if !is_unused {
            return Err(Error::Locked);
        }
        remove_journals(paths)?;
        if !is_unfinished {
            // Those readers keep the old checksums, and so reject the new pages.
            remove(&paths.checksums)?;
        }
        File::open_beside(&paths.checksums, &database)?.sync()?;
        paths.sync_folders()?;
        database.write(0, &empty_database(page_size))?;
        database.sync()?;
        drop(database);
        let mut writer = Writer::open(paths, None)?;
        writer.has_created_file = true;
        Ok(writer)
    }

    /// Opens an existing database. `synced` is its position at the last [`Writer::sync`], if the
    /// caller has recorded one. Readers that outlived the previous writer continue undisturbed.
    ///
    /// This reads the whole database only if its position is otherwise unclear, as after a power
    /// cut or when another program has written to the file. The position then stays `None` unless
    /// the content is that of `synced` or of one of the last commits.
    ///
    /// # Errors
    /// `Locked`, `NotADatabase`, `NotWal` or `Io`. The database and its WAL are unchanged then.
    pub fn open(paths: &Paths, synced: Option<Position>) -> Result<Writer> {
        let mut writer = Writer::recover_wal(paths)?;
        let frames = writer.state.frames;
        // The next checkpoint copies all frames, because the previous one may not have reached the
        // disk.
        writer.files.index.set_backfilled(0);
        writer.files.index.set_backfill_attempted(frames);
        if writer.files.index.header().is_none() {
            // SQLite's readers would give up during a long scan.
            writer.publish(None)?;
        }
        let position = writer.find_position(synced)?;
        if !writer.has_stale_checksums && writer.files.wal.len()? == 0 {
            writer.sealed = writer.files.checksums.seal()?;
        }
        writer.publish(position)?;
        for mark in 1..MARKS {
            writer.files.index.try_set_mark(mark, free_mark(mark, frames))?;
        }
        Ok(writer)
    }

    /// Locks the files, and finds the commits in the WAL. The result knows no checksum yet.
    fn recover_wal(paths: &Paths) -> Result<Writer> {
        let database = Files::open_database(paths, true)?;
        // With a WAL, the first page may be torn by a checkpoint that the WAL can repeat.
        if !has_content(paths, "-wal")? || database.len()? == 0 {
            shape_of(&database)?;
            if has_content(paths, "-journal")? {
                return Err(Error::NotWal);
            }
        }
        let mut files = Files::open_for_writer(paths, database)?;
        let Recovered { state, pages } = match wal::recover(&files.wal)? {
            Some(recovered) => recovered,
            None => {
                let state = WalState::empty(shape_of(&files.database)?, &files.wal)?;
                Recovered { state, pages: Vec::new() }
            }
        };
        // Each page is in one of the two files, apart from a few free ones.
        if state.shape.check().is_err()
            || state.shape.bytes() / 2 > files.database.len()? + state.end_of(state.frames)
        {
            return Err(Error::NotADatabase);
        }
        files.index.rebuild(&state, &pages)?;

        let mut tracked = Vec::new();
        for path in
            [&paths.database, &paths.checksums, &paths.beside("-wal"), &paths.beside("-shm")]
        {
            tracked.push(TrackedPath::of(path).map_err(at(path))?);
        }
        let writer = Writer {
            paths: paths.clone(),
            tracked,
            stamp: Some(Stamp::of(&files.database)?),
            change: files.index.header().map_or(0, |header| header.change()),
            has_truncated_wal: files.wal.len()? == 0,
            files,
            state,
            frames: pages.into_iter().zip(1..).collect(),
            checksums: Vec::new(),
            sum: 0,
            position: None,
            has_stale_checksums: false,
            has_wal_header: state.frames > 0,
            inherited_frames: Some(state.frames),
            has_created_file: false,
            has_damaged_wal: false,
            has_failed_sync: false,
            sealed: None,
            synced: None,
            synced_wal: None,
            written_through: WrittenThrough::default(),
        };
        if FileId::at(&paths.database).map_err(at(&paths.database))? != writer.file_id()? {
            // Another file has taken the path since this one was opened.
            return Err(Error::Locked);
        }
        Ok(writer)
    }

    /// Sets the checksums of the pages, and returns the latest known position that they match.
    fn find_position(&mut self, synced: Option<Position>) -> Result<Option<Position>> {
        let mut known = self.files.checksums.positions()?;
        if let Some(synced) = synced {
            // A power cut cannot take the files back beyond a sync.
            known.retain(|position| position.index > synced.index);
            known.push(synced);
        }
        let can_trust_stored = match self.files.checksums.stamp()? {
            // This WAL has every page that the interrupted checkpoint may have written.
            Some(Stamp::Checkpoint { salt, .. }) => salt == self.state.salt,
            stamp => stamp == self.stamp,
        };
        if can_trust_stored {
            self.set_checksums(self.stored_checksums()?);
            if let Some(position) = self.latest_match(&known) {
                return Ok(Some(position));
            }
        }
        // Before the scan, so that a write during it changes the stamp.
        self.stamp = Some(Stamp::renew(&self.files.database)?);
        self.set_checksums(self.scan()?);
        self.has_stale_checksums = true;
        Ok(self.latest_match(&known))
    }

    /// The latest of `positions` that has the checksum of the files.
    fn latest_match(&self, positions: &[Position]) -> Option<Position> {
        let matching = positions.iter().filter(|position| position.checksum == self.checksum());
        matching.max_by_key(|position| position.index).copied()
    }

    /// The checksums of the pages, without reading the database file.
    fn stored_checksums(&self) -> Result<Vec<u64>> {
        let shape = self.state.shape;
        let mut page = self.state.shape.zeros();
        let mut checksums = self.files.checksums.checksums(shape.page_count)?;
        for (&number, &frame) in self.frames.range(..=shape.page_count) {
            self.state.read(&self.files.wal, frame, &mut page)?;
            checksums[number as usize - 1] = page_checksum(number, &page);
        }
        Ok(checksums)
    }

    fn set_checksums(&mut self, checksums: Vec<u64>) {
        self.sum = sum_of_checksums(&checksums);
        self.checksums = checksums;
    }

    /// Rewrites a stale checksum file, for the first `count` pages except those that a commit
    /// replaces. The content of these pages must be known to be right.
    pub(super) fn refresh_checksums(
        &mut self,
        count: u32,
        is_replaced: impl Fn(u32) -> bool,
    ) -> Result<()> {
        if !self.has_stale_checksums {
            return Ok(());
        }
        // For a page in the WAL, the file must keep describing the old page, which snapshots may
        // read.
        let skipped =
            (1..=count).filter(|number| self.frames.contains_key(number) || is_replaced(*number));
        let mut first = 1;
        for end in skipped.chain([count + 1]) {
            let checksums = &self.checksums[first as usize - 1..end as usize - 1];
            self.files.checksums.set_checksums(first, checksums)?;
            first = end + 1;
        }
        // The file may be a copy that nobody has synced.
        self.sealed = None;
        self.files.checksums.remove_seal()?;
        self.sync_checksums()?;
        if !self.has_created_file {
            // With the stamp, a file that a power cut has emptied would count as the user's change.
            self.guard_sync(|writer| writer.files.database.sync())?;
            self.guard_sync(|writer| writer.paths.sync_folders())?;
        }
        // Last, because the stamp says that the checksums can be trusted.
        if let Some(stamp) = self.stamp {
            self.files.checksums.set_stamp(stamp)?;
        }
        Ok(())
    }
}

/// `None` if the file does not exist.
pub(super) fn file_size(path: &Path) -> Result<Option<u64>> {
    match fs::metadata(path) {
        Ok(found) => Ok(Some(found.len())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(at(path)(error)),
    }
}

fn has_content(paths: &Paths, suffix: &str) -> Result<bool> {
    Ok(file_size(&paths.beside(suffix))?.is_some_and(|bytes| bytes > 0))
}

/// The shape of a database file whose WAL is empty.
fn shape_of(database: &File) -> Result<Shape> {
    let [magic @ .., size0, size1, write_version, read_version] = database.read_array::<20>(0)?;
    let page_size = unpack_page_size(u16::from_be_bytes([size0, size1]));
    if magic != *MAGIC || !is_page_size(page_size) {
        return Err(Error::NotADatabase);
    }
    if [write_version, read_version] != [2, 2] {
        return Err(Error::NotWal);
    }
    let page_count = database.len()?.div_ceil(page_size.into());
    Ok(Shape { page_size, page_count: page_count.try_into().map_err(|_| Error::NotADatabase)? })
}
