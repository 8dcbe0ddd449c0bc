//! [`SyncedIndex`]: the log index up to which no file needs the log.
//!
//! It is stored in the file `databases/synced`, followed by its inverse. The next start looks for
//! missing commits only after it.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use quorumlite_base::error::Result;
use quorumlite_base::host::durable;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::sync::{Mutex, MutexGuard};

use super::catalog::Catalog;
use super::disk::create_folder;
use super::status::Status;
use crate::file::at;
use crate::places::FOLDER;

pub(super) struct SyncedIndex {
    /// The data directory.
    dir: PathBuf,
    status: Arc<Status>,
    catalog: Arc<Catalog>,
    /// The value in the file.
    stored: Mutex<u64>,
    /// The index of each [`Hold`].
    holds: Mutex<Vec<u64>>,
    /// The data directory has the folder for databases.
    is_used: AtomicBool,
}

/// The right to change the file. It is held during a whole sync, so that no two overlap.
pub(super) struct StoredIndex<'a> {
    synced: &'a SyncedIndex,
    value: MutexGuard<'a, u64>,
}

/// Keeps the log after `index` from being purged.
pub(super) struct Hold<'a> {
    synced: &'a SyncedIndex,
    pub(super) index: u64,
}

impl SyncedIndex {
    pub(super) fn new(dir: &Path, status: &Arc<Status>, catalog: &Arc<Catalog>) -> SyncedIndex {
        SyncedIndex {
            dir: dir.to_owned(),
            status: status.clone(),
            catalog: catalog.clone(),
            stored: Mutex::default(),
            holds: Mutex::default(),
            is_used: AtomicBool::new(false),
        }
    }

    /// Reads the stored index at the start. The result is at most the applied index.
    pub(super) fn load(&self, has_databases: bool) -> Result<u64> {
        let applied = self.catalog.applied();
        if !has_databases && !self.dir.join(FOLDER).exists() {
            return Ok(applied);
        }
        self.note_use();
        let stored = stored_synced_index(&self.dir);
        // The entries after `applied` come again, and may take a file back to an earlier state.
        if stored > applied {
            durable::sync_all(&self.write(applied)?).map_err(at(&path_in(&self.dir)))?;
        }
        let index = stored.min(applied);
        *self.stored.lock() = index;
        Ok(index)
    }

    /// This does not block.
    pub(super) fn current(&self) -> u64 {
        // Read first, so that the histories include every entry up to there.
        let mut index = self.catalog.applied();
        let databases = self.catalog.all();
        for held in self.holds.lock().iter() {
            index = index.min(*held);
        }
        for database in databases {
            if let Some(needed) = database.history.lock().first_needed() {
                index = index.min(needed - 1);
            }
        }
        index
    }

    pub(super) fn lock(&self) -> StoredIndex<'_> {
        StoredIndex { synced: self, value: self.stored.lock() }
    }

    /// Keeps the index where it is now.
    pub(super) fn hold(&self) -> Hold<'_> {
        let index = self.current();
        self.holds.lock().push(index);
        Hold { synced: self, index }
    }

    pub(super) fn is_used(&self) -> bool {
        self.is_used.load(SeqCst)
    }

    /// Creates the folder for databases. The next start then looks at the log, even if the catalog
    /// is empty.
    pub(super) fn note_use(&self) {
        let was_used = self.is_used.swap(true, SeqCst);
        if !was_used && let Err(error) = create_folder(&self.dir.join(FOLDER)) {
            self.status.stop_if_fatal(&error);
            self.is_used.store(false, SeqCst);
        }
    }

    fn write(&self, index: u64) -> crate::Result<File> {
        let path = path_in(&self.dir);
        let words = [index, !index].map(u64::to_le_bytes);
        let mut file = private::create_file(&path, Existing::Keep).map_err(at(&path))?;
        file.write_all(words.as_flattened()).map_err(at(&path))?;
        Ok(file)
    }
}

impl StoredIndex<'_> {
    /// Stores the current index, and returns it. The file needs no sync, because an older value
    /// only lengthens the next start.
    pub(super) fn update(&mut self) -> u64 {
        let synced = self.synced;
        let index = synced.current();
        let is_due = index > *self.value && synced.is_used() && !synced.status.is_closed();
        if is_due && synced.write(index).is_ok() {
            *self.value = index;
        }
        index
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        let mut holds = self.synced.holds.lock();
        if let Some(own) = holds.iter().position(|index| *index == self.index) {
            holds.swap_remove(own);
        }
    }
}

/// The log index after which the next start of the node in `dir` looks for commits that the files
/// lack.
pub fn stored_synced_index(dir: &Path) -> u64 {
    let bytes = fs::read(path_in(dir)).unwrap_or_default();
    let ([index, inverse], []) = bytes.as_chunks() else { return 0 };
    let index = u64::from_le_bytes(*index);
    if index == !u64::from_le_bytes(*inverse) { index } else { 0 }
}

fn path_in(dir: &Path) -> PathBuf {
    dir.join(FOLDER).join("synced")
}
