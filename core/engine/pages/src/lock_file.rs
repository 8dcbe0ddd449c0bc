//! [`LockFile`]: the database file or the WAL's index, the two files on which SQLite takes locks.
//!
//! On Unix, closing any descriptor of a file releases all POSIX locks that the process has on it. A
//! plain SQLite in this process would not notice that it had lost its snapshot or its write lock.
//! So while a plain SQLite has the database open, these descriptors are unlocked and kept for
//! reuse.

use std::ops::{Deref, Range};
use std::path::Path;
use std::sync::Arc;

use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::per_process::PerProcess;
use quorumlite_base::sync::Mutex;

use crate::error::Result;
use crate::file::{File, at};
use crate::page::LOCK_OFFSET;

/// Each user of a database holds a shared lock on these bytes of its file. Whoever gets an
/// exclusive one is the last, and may delete the WAL.
pub(crate) const SHARED_BYTES: Range<u64> = LOCK_OFFSET + 2..LOCK_OFFSET + 512;
/// This crate locks only the first of them, so a lock on the others reveals a plain SQLite.
pub(crate) const OWN_SHARED_BYTE: Range<u64> = SHARED_BYTES.start..SHARED_BYTES.start + 1;
pub(crate) const PLAIN_SHARED_BYTES: Range<u64> = OWN_SHARED_BYTE.end..SHARED_BYTES.end;

static UNUSED: PerProcess<Mutex<Vec<Descriptor>>> = PerProcess::new();

#[derive(Clone)]
struct Descriptor {
    file: Arc<File>,
    id: FileId,
    is_writable: bool,
    database_id: FileId,
}

pub(crate) struct LockFile {
    descriptor: Descriptor,
    /// `None` if this is the database file.
    database: Option<Arc<LockFile>>,
}

impl LockFile {
    /// Reuses a descriptor of `path`, or else calls `open`. `database` is `None` for the database
    /// file.
    pub(crate) fn open(
        path: &Path,
        is_writable: bool,
        database: Option<&Arc<LockFile>>,
        open: impl FnOnce() -> Result<File>,
    ) -> Result<LockFile> {
        let unused = FileId::of_target(path).ok().and_then(|id| {
            let mut unused = UNUSED.get().lock();
            let found =
                unused.iter().position(|file| file.id == id && file.is_writable == is_writable)?;
            Some(unused.swap_remove(found))
        });
        let descriptor = match unused {
            Some(descriptor) => descriptor,
            None => {
                let file = Arc::new(open()?);
                let id = file.id()?;
                let database_id = database.map_or(id, |database| database.descriptor.id);
                Descriptor { file, id, is_writable, database_id }
            }
        };
        Ok(LockFile { descriptor, database: database.cloned() })
    }

    /// As [`LockFile::open`], to read an existing file.
    pub(crate) fn read_only(path: &Path, database: Option<&Arc<LockFile>>) -> Result<LockFile> {
        LockFile::open(path, false, database, || File::open_existing(path, false))
    }

    /// Opens the same index again, with locks of its own.
    pub(crate) fn reopen(&self) -> Result<LockFile> {
        let path = self.path();
        let database = self.database.as_ref();
        let other = LockFile::open(path, true, database, || File::open_existing(path, true))?;
        if other.descriptor.id == self.descriptor.id {
            Ok(other)
        } else {
            Err(at(path)(std::io::Error::other("the file has been replaced")))
        }
    }
}

impl Deref for LockFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.descriptor.file
    }
}

impl Drop for LockFile {
    fn drop(&mut self) {
        let database = self.database.as_deref().unwrap_or(self);
        if database.has_posix_lock(PLAIN_SHARED_BYTES) {
            if self.unlock(0..SHARED_BYTES.end).is_ok() {
                UNUSED.get().lock().push(self.descriptor.clone());
            }
        } else if self.database.is_none() {
            let is_own = |unused: &mut Descriptor| unused.database_id == self.descriptor.id;
            // They are closed after the mutex is released.
            let _closed: Vec<_> = UNUSED.get().lock().extract_if(.., is_own).collect();
        }
    }
}
