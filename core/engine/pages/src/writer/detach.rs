//! Ways for a [`Writer`] to leave a complete database in one plain file.

use std::path::Path;
use std::sync::Arc;

use quorumlite_base::host::{files, system};

use super::Writer;
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::error::Result;
use crate::file::{File, at};
use crate::files::{remove, with_suffix};
use crate::lock_file::{LockFile, OWN_SHARED_BYTE};
use crate::page::{empty_database, page_checksum};

impl Writer {
    /// Ends the use of files of which another program has moved or deleted some. Returns the
    /// database file, which then has every commit, wherever it is.
    ///
    /// This does not wait for snapshots. Those of a [`Reader`](crate::Reader) keep the old
    /// checksums, and so reject the new pages. After a failure, the WAL stays where it is.
    pub(crate) fn detach(mut self) -> Result<Arc<LockFile>> {
        self.check_not_failed()?;
        self.check_not_overwritten()?;
        if self.has_unmerged_frames() {
            self.stamp_as_changing()?;
            // The pages that need space come first, so that a full disk leaves the old ones intact.
            let in_wal = self.frames.range(..=self.state.shape.page_count).rev();
            self.write_pages(in_wal.map(|(number, _)| *number), &self.files.database)?;
        }
        if self.still_has(&self.paths.checksums) {
            self.replace_checksum_file()?;
        }
        // SQLite would apply our WAL to the next file at this path.
        let journals = ["-wal", "-shm"].map(|suffix| self.paths.beside(suffix));
        let own: Vec<_> = journals.iter().filter(|path| self.still_has(path)).collect();
        let database = self.files.database.clone();
        drop(self);
        for path in own {
            remove(path)?;
        }
        database.unlock(OWN_SHARED_BYTE)?;
        Ok(database)
    }

    /// Writes the database to a new file at `path`, and syncs that.
    pub(crate) fn copy_to(&self, path: &Path) -> Result<()> {
        files::create(path).map_err(at(path))?;
        self.write_pages(1..=self.state.shape.page_count, &File::open_existing(path, true)?)
    }

    /// Whether the database file, without its WAL, has the content of the last checkpoint. That is
    /// assumed while its first page is still what [`Writer::create`] has written.
    pub(crate) fn has_checkpointed_content(&self) -> Result<bool> {
        let shape = self.state.shape;
        let count = self.files.database.len()? / u64::from(shape.page_size);
        let mut page = shape.zeros();
        for (number, stored) in (1..).zip(self.files.checksums.checksums(count as u32)?) {
            self.files.read_database(shape, number, &mut page)?;
            // No checksum is stored for that page. SQLite never writes exactly these bytes.
            if number == 1 && page == empty_database(shape.page_size) {
                return Ok(true);
            }
            if page_checksum(number, &page) != stored {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn still_has(&self, path: &Path) -> bool {
        self.tracked.iter().any(|file| file.path() == path && file.check().is_ok())
    }

    fn write_pages(&self, numbers: impl Iterator<Item = u32>, target: &File) -> Result<()> {
        let shape = self.state.shape;
        let mut page = shape.zeros();
        for number in numbers {
            self.read_verified(number, &mut page)?;
            target.write(u64::from(number - 1) * u64::from(shape.page_size), &page)?;
        }
        target.set_len(shape.bytes())?;
        target.sync()
    }

    /// Describes the complete database file in a new checksum file, which no snapshot has open.
    fn replace_checksum_file(&self) -> Result<()> {
        let path = with_suffix(&self.paths.checksums, ".new");
        files::copy(&self.paths.checksums, &path).map_err(at(&path))?;
        let file = ChecksumFile(File::open_existing(&path, true)?.into());
        file.set_checksums(1, &self.checksums)?;
        file.truncate(self.state.shape.page_count)?;
        file.set_stamp(Stamp::renew(&self.files.database)?)?;
        file.0.sync()?;
        system::rename(&path, &self.paths.checksums).map_err(at(&path))
    }
}
