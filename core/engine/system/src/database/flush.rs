//! Writes the changes of a [`Database`] to its file, and pins that as an [`Image`]. The methods
//! block.

use std::mem;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::Result;
use quorumlite_base::host::{ballast, files};

use super::Database;
use crate::image::Image;
use crate::state::applied::Applied;
use crate::storage::errors::is_disk_full;
use crate::storage::file::Changes;

impl Database {
    /// Makes the applied state durable unless an image exists, and returns the state that is
    /// durable.
    ///
    /// # Errors
    /// `SQLITE_FULL`, after which it can be called again; `REPLICA_DAMAGED`; `Closed`; any other
    /// means that this node must stop.
    pub fn flush(&self) -> Result<Applied> {
        let _flushing = self.0.flushing.lock();
        if InjectedBug::PurgeWithoutBarrier.is_active() {
            return Ok(self.applied());
        }
        self.pinned().map_or_else(|| self.write(), |_| Ok(())).map(|()| self.durable())
    }

    /// Pins the file after a flush. Concurrent callers share one image, which may then be older.
    ///
    /// # Errors
    /// As [`Database::flush`].
    pub fn image(&self) -> Result<Image> {
        let _flushing = self.0.flushing.lock();
        self.check_usable()?;
        if let Some(image) = self.pinned() {
            return Ok(image);
        }
        self.write()?;
        let path = Database::path_in(&self.0.dir);
        let image = Image::open(&path, self.durable(), self.health().clone())?;
        *self.0.image.lock() = image.downgrade();
        Ok(image)
    }

    /// The state of the current image, whose receiver needs the log from there on. Does not block.
    pub fn image_applied(&self) -> Option<Applied> {
        self.pinned().map(|image| image.applied().clone())
    }

    /// The state that the file has. Does not block.
    pub fn durable(&self) -> Applied {
        self.0.durable.lock().clone()
    }

    /// The size of the file in bytes.
    pub fn file_bytes(&self) -> u64 {
        files::len(&Database::path_in(&self.0.dir)).unwrap_or(0)
    }

    /// # Errors
    /// `STORAGE_REPLACED` if the file was removed, moved or replaced. This node must stop.
    pub fn check_files(&self) -> Result<()> {
        // A flush checks it too.
        let file = self.0.rows.file.try_lock();
        let checked = file.as_deref().and_then(Option::as_ref).map(|file| file.check_path());
        checked.unwrap_or(Ok(())).inspect_err(|error| self.stop(error))
    }

    /// Flushes if possible, and closes the file. Later calls that need it fail with `Closed`.
    pub fn close(&self) {
        let _flushing = self.0.flushing.lock();
        if let Err(error) = self.write() {
            tracing::debug!(%error, "the next start replays the log since the last flush");
        }
        self.0.rows.file.lock().take();
    }

    fn pinned(&self) -> Option<Image> {
        Image::upgrade(&self.0.image.lock())
    }

    pub(crate) fn end_image(&self) {
        let pinned = mem::take(&mut *self.0.image.lock());
        Image::upgrade(&pinned).inspect(Image::end);
    }

    /// Ends any image, and writes all changes. The caller must hold `flushing`.
    pub(crate) fn write(&self) -> Result<()> {
        let shared = &self.0;
        let rows = &self.0.rows;
        self.end_image();
        let applying = shared.applying.lock();
        // After a fault, the state may have a part of an entry.
        self.check_usable()?;
        let applied = self.applied();
        if applied == self.durable() && rows.unflushed_bytes() == 0 {
            return Ok(());
        }
        applied.store(rows);
        shared.dedup.lock().store(rows);
        shared.feeds.store(rows);
        let changes = rows.freeze();
        drop(applying);
        let mut written = rows.on_file(|file| file.write(&changes));
        if written.as_ref().is_err_and(is_disk_full) && ballast::release(&shared.dir) {
            written = rows.on_file(|file| file.write(&changes));
        }
        shared.usage.lock().ran_out = written.as_ref().is_err_and(is_disk_full);
        let mut has_garbage = written.map_err(|error| self.fail(error))?;
        rows.flushed();
        *shared.durable.lock() = applied;
        while has_garbage {
            has_garbage = match rows.on_file(|file| file.write(&Changes::new())) {
                Err(error) if is_disk_full(&error) => false,
                swept => swept.map_err(|error| self.fail(error))?,
            };
        }
        Ok(())
    }
}
