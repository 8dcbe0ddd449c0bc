//! [`NewFile`]: a database that is written under a temporary name, where there is no file yet.
//!
//! Nobody reads it meanwhile, so its pages need not pass through a WAL. That halves the disk space
//! and the writes, and needs far fewer syncs than a transaction on an empty database. After a crash
//! the database file is missing or complete.

use std::io;
use std::path::PathBuf;

use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::host::system;

use super::recovery::file_size;
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::delta::Delta;
use crate::error::{Error, Result};
use crate::file::{File, at};
use crate::files::{Paths, remove, remove_journals, sync_folder_of};
use crate::page::{FIXED_BYTES, Position, Shape, empty_database, page_checksum, sum_of_checksums};

/// The pages go to the disk after this many bytes. If gigabytes waited for the final sync, the syncs
/// of the log would wait for them too.
const WRITE_BACK_BYTES: usize = 2 << 20;

/// It begins as a database without tables, followed by pages of zeros. After an error it can only be
/// dropped.
pub(crate) struct NewFile {
    // It is closed before it is removed.
    file: File,
    name: TemporaryName,
    shape: Shape,
    checksums: Vec<u64>,
    unsent_bytes: usize,
}

/// Removes the file, if it still has this name.
struct TemporaryName(PathBuf);

impl NewFile {
    /// Replaces any file at `temporary_path`.
    ///
    /// # Errors
    /// `Malformed` for an invalid shape; `Io`.
    pub(crate) fn create(temporary_path: PathBuf, shape: Shape) -> Result<NewFile> {
        let checksums = vec![0; shape.check()?.page_count as usize];
        private::create_file(&temporary_path, Existing::Truncate).map_err(at(&temporary_path))?;
        let name = TemporaryName(temporary_path);
        let file = File::open_existing(&name.0, true)?;
        let mut new = NewFile { file, name, shape, checksums, unsent_bytes: 0 };
        new.put(1, &empty_database(shape.page_size))?;
        Ok(new)
    }

    /// As [`Transaction::put`](super::Transaction::put).
    pub(crate) fn put(&mut self, number: u32, page: &[u8]) -> Result<()> {
        self.shape.check_page(number, page)?;
        if number == 1 && page[..FIXED_BYTES] != empty_database(page.len() as u32)[..FIXED_BYTES] {
            return Err(Error::Malformed);
        }
        if number == self.shape.lock_page() {
            return Ok(());
        }
        self.file.write(self.offset_of(number), page)?;
        self.checksums[number as usize - 1] = page_checksum(number, page);
        self.unsent_bytes += page.len();
        if self.unsent_bytes >= WRITE_BACK_BYTES {
            self.unsent_bytes = 0;
            self.file.write_back()?;
        }
        Ok(())
    }

    /// Applies a delta on top of the pages so far.
    ///
    /// # Errors
    /// `Malformed` if it has another shape; `DamagedPage`; `Io`.
    pub(crate) fn apply(&mut self, delta: Delta<'_>) -> Result<()> {
        if delta.shape() != self.shape {
            return Err(Error::Malformed);
        }
        let mut page = self.shape.zeros();
        let mut ranges = delta.ranges().peekable();
        while let Some(&(number, ..)) = ranges.peek() {
            self.read(number, &mut page)?;
            while let Some((_, offset, bytes)) = ranges.next_if(|range| range.0 == number) {
                page[offset..][..bytes.len()].copy_from_slice(bytes);
            }
            self.put(number, &page)?;
        }
        Ok(())
    }

    fn read(&self, number: u32, page: &mut [u8]) -> Result<()> {
        let checksum = self.checksums[number as usize - 1];
        if checksum == 0 {
            page.fill(0);
            return Ok(());
        }
        self.file.read(self.offset_of(number), page)?;
        if page_checksum(number, page) != checksum {
            return Err(Error::DamagedPage(number));
        }
        Ok(())
    }

    fn offset_of(&self, number: u32) -> u64 {
        u64::from(number - 1) * u64::from(self.shape.page_size)
    }

    /// Makes it the durable database at `paths`, with the content of `position`. The caller seals
    /// the result, unless it opens a writer.
    ///
    /// # Errors
    /// `ChecksumMismatch`; `Io`, also if another program has created the file, or if that would be
    /// on another volume.
    pub(crate) fn finish(self, paths: &Paths, position: Position) -> Result<ChecksumFile> {
        let NewFile { file, name, shape, checksums: sums, .. } = self;
        if sum_of_checksums(&sums).wrapping_add(shape.checksum()) != position.checksum {
            return Err(Error::ChecksumMismatch);
        }
        file.set_len(shape.bytes())?;
        let stamp = Stamp::renew(&file)?;
        file.sync()?;
        // The checksum file would make another program's file look like one that the node has used.
        check_missing(paths)?;
        let checksums = ChecksumFile(File::open_beside(&paths.checksums, &file)?.into());
        checksums.0.set_len(0)?;
        checksums.set_checksums(1, &sums)?;
        checksums.set_intent(None, position)?;
        checksums.0.sync()?;
        drop(file);
        // A database without a checksum file would count as the application's.
        sync_folder_of(&paths.checksums)?;
        check_missing(paths)?;
        remove_journals(paths)?;
        system::rename(&name.0, &paths.database).map_err(at(&paths.database))?;
        sync_folder_of(&paths.database)?;
        // Only now, because a stamp without a file means that the user has deleted the database.
        checksums.set_stamp(stamp)?;
        Ok(checksums)
    }
}

fn check_missing(paths: &Paths) -> Result<()> {
    match file_size(&paths.database)? {
        Some(_) => Err(at(&paths.database)(io::ErrorKind::AlreadyExists.into())),
        None => Ok(()),
    }
}

impl Drop for TemporaryName {
    fn drop(&mut self) {
        _ = remove(&self.0);
    }
}
