//! Replaces the database with a received page image.

use std::mem;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::files;
use quorumlite_base::host::memory_folder::MemoryFolder;

use crate::apply::open;
use crate::apply::writer::Writer;
use crate::exec::tokens;
use crate::feeds::store::states;
use crate::policy::{analyze, schema};
use crate::read::gate::Eviction;
use crate::speculative::write_history::WriteHistory;
use crate::state::meta::Applied;
use crate::state::settings::Switches;
use crate::storage::checkpointer::Checkpointer;
use crate::storage::image;
use crate::storage::image::verify_image;
use crate::vfs::file_lock::FileLock;
use crate::vfs::paths::{Files, disk_error};

/// The maximum number of swap attempts while reads block the swap.
const ATTEMPTS: u32 = 30;
/// How long to wait for reads before interrupting them.
const GATE_WAIT: Duration = Duration::from_secs(1);
/// A verified image that must replace a damaged database, even after a crash.
const REPAIRED_FILE: &str = "repaired.image";

impl Files {
    /// As [`Files::replace_main`], for a database that could not be checkpointed. Removing its WAL
    /// loses applied entries, so the replacement is first made durable.
    fn replace_damaged(&self, image: &Path) -> Result<()> {
        let repaired = self.folder.join(REPAIRED_FILE);
        files::rename(image, &repaired).map_err(|e| disk_error("rename", image, e))?;
        self.sync_dir()?;
        self.replace_main(&repaired)
    }

    /// Completes [`Files::replace_damaged`] after a crash. The database must be closed.
    pub(crate) fn complete_repair(&self) -> Result<()> {
        let repaired = self.folder.join(REPAIRED_FILE);
        if files::exists(&repaired) { self.replace_main(&repaired) } else { Ok(()) }
    }
}

impl Writer {
    /// Verifies `image_file` and renames it over the database. New reads wait and long ones are
    /// interrupted. A crash leaves either the old or the new database.
    ///
    /// # Errors
    /// `Corruption` for a corrupt image and `Conflict` for one older than the database; the old
    /// database stays in use. After other errors, see [`Writer::applied`]. If reopening fails, the
    /// node must stop.
    pub fn install_with_retries(&mut self, image_file: &Path) -> Result<Applied> {
        let lock = self.check_image(image_file)?;
        self.swap_with_retries(image_file, &lock)
    }

    /// As [`Writer::install_with_retries`], with a single attempt.
    #[cfg(any(test, feature = "testing"))]
    pub fn install(&mut self, image_file: &Path) -> Result<Applied> {
        let lock = self.check_image(image_file)?;
        self.swap(image_file, &lock)
    }

    /// Retries [`Writer::swap`], since a node that cannot install must stop.
    pub(crate) fn swap_with_retries(
        &mut self,
        image_file: &Path,
        lock: &Arc<FileLock>,
    ) -> Result<Applied> {
        for _ in 1..ATTEMPTS {
            match self.swap(image_file, lock) {
                Err(e) if e.kind() == ErrorKind::Busy => {
                    tracing::warn!(error = %e, "the database cannot be replaced yet");
                }
                result => return result,
            }
        }
        self.swap(image_file, lock)
    }

    /// The slow part of [`Writer::install_with_retries`]. Reads and writes continue.
    pub(crate) fn check_image(&self, image_file: &Path) -> Result<Arc<FileLock>> {
        self.shared.check()?;
        self.prepare_image(image_file, &verify_image(image_file)?)
    }

    /// Syncs and locks a verified image whose state is `incoming`, if it may replace the database.
    pub(crate) fn prepare_image(
        &self,
        image_file: &Path,
        incoming: &Applied,
    ) -> Result<Arc<FileLock>> {
        if incoming.index() < self.applied.index() {
            return Err(Error::new(
                ErrorKind::Conflict,
                "IMAGE_TOO_OLD",
                format!(
                    "the snapshot ends at index {}, but the database is already at {}",
                    incoming.index(),
                    self.applied.index()
                ),
            )
            .with_retryable(false));
        }
        self.check_content(incoming)?;
        if let Some(owner) = self.owner {
            image::change_owner(image_file, owner)?;
        }
        files::sync(image_file).map_err(|e| disk_error("sync", image_file, e))?;
        // Lock the file before it gets its public name.
        Ok(Arc::new(FileLock::take(image_file)?))
    }

    /// Swaps the files. Retry after `Busy`.
    pub fn swap(&mut self, image_file: &Path, lock: &Arc<FileLock>) -> Result<Applied> {
        let shared = self.shared.clone();
        let mut checkpointer = shared.checkpointer.lock();
        let Some(gate) = shared.readers.gate_within(GATE_WAIT, Eviction::Always) else {
            return Err(Error::new(
                ErrorKind::Busy,
                "BUSY_READS",
                "running reads blocked the installation of a snapshot: try again",
            ));
        };
        let _write = shared.write_lock.lock();
        // The checkpoint changes the file if anything was written since the image was made.
        let is_written = files::len(&shared.files.wal).is_ok_and(|wal| wal > 0);
        if let Some(image) = shared.image().filter(|_| is_written) {
            image.end();
        }
        let emptied =
            shared.health.check_sound().and_then(|()| shared.truncate(&checkpointer, &gate));
        // The checkpoint itself may have found the damage.
        let is_damaged = shared.health.check_sound().is_err();
        if !is_damaged && !emptied? {
            return Err(Error::new(
                ErrorKind::Busy,
                "BUSY_CHECKPOINT",
                "a checkpoint before the installation of a snapshot did not complete: try again",
            ));
        }
        // Close all connections to the old database.
        shared.readers.close_idle();
        let _no_compiler = shared.preflight.close();
        checkpointer.close();
        self.conn = None;
        // Windows cannot replace an open file, so close the image and the lock too.
        let must_close_first = cfg!(windows) && !MemoryFolder::is_memory_path(&shared.files.main);
        if must_close_first {
            shared.image().inspect(|image| image.close());
            self.keep_lock(lock.clone());
        }
        let replaced = if is_damaged {
            shared.files.replace_damaged(image_file).map_err(|e| shared.fail(e))?;
            shared.health.count_repair();
            Ok(())
        } else {
            shared.files.replace_main(image_file)
        };
        if replaced.is_ok() {
            self.keep_lock(lock.clone());
        } else if must_close_first && image_file.exists() {
            let again = FileLock::take(&shared.files.main).map_err(|e| shared.fail(e))?;
            self.keep_lock(Arc::new(again));
        }
        // An open image no longer blocks checkpoints, so end it if its file was not replaced.
        let image = mem::take(&mut *shared.image.lock()).upgrade();
        if let Some(image) = image.filter(|_| replaced.is_err()) {
            image.end();
        }
        self.reopen(&mut checkpointer).map_err(|e| shared.fail(e))?;
        replaced?;
        shared.publish_durable(self.applied.position);
        Ok(self.applied.clone())
    }

    fn keep_lock(&mut self, lock: Arc<FileLock>) {
        *self.shared.lock.lock() = Some(lock.clone());
        self.lock = lock;
    }

    fn reopen(&mut self, checkpointer: &mut Checkpointer) -> Result<()> {
        let shared = self.shared.clone();
        let (conn, applied, dedup) = open::open_writer(&shared.files, self.dedup.limits())?;
        *checkpointer = Checkpointer::open(&shared.files.main)?;
        shared.files.sync_dir()?;
        shared.watch_checksums();
        shared.names.renew(&shared.files.main, &shared.files.wal)?;
        self.uses_changes = schema::uses_changes(&conn)?;
        self.virtual_tables = schema::has_virtual_tables(&conn)?;
        self.references = schema::has_references(&conn)?;
        self.stale_statistics = analyze::read_statistics(&conn)?;
        shared.publish_feeds(states(&conn)?);
        shared.tokens.send_replace(tokens::load_all(&conn)?);
        shared.lease_ages.observe_all(&conn)?;
        (self.conn, self.applied, self.dedup) = (Some(conn), applied, dedup);
        self.switches = Switches::default();
        self.capture.reconnected();
        self.publish_settings()?;
        // A repair may change the content without changing the index.
        let is_repair = shared.health.check_sound().is_err();
        *shared.written.lock() = WriteHistory::after(self.applied.index() + u64::from(is_repair));
        shared.publish_applied(&self.applied);
        self.publish_halted();
        Ok(())
    }
}
