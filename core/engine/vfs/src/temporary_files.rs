//! Chooses the folder of SQLite's temporary files, which hold large sorts, statement journals and
//! temporary tables. The system's folder may be small, read-only or on an unencrypted disk.
//!
//! SQLite does not tell a VFS for which connection it opens such a file, so the caller does.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;

use crate::spool::Spool;

thread_local! {
    static FOLDER: RefCell<Option<Arc<Path>>> = const { RefCell::new(None) };
}

/// Applies to the temporary files that this thread opens until it is dropped.
pub struct TemporaryFiles {
    outer: Option<Arc<Path>>,
}

impl TemporaryFiles {
    /// Puts them in `folder`. With `None`, SQLite chooses.
    pub fn in_folder(folder: Option<Arc<Path>>) -> TemporaryFiles {
        TemporaryFiles { outer: replace(folder) }
    }
}

impl Drop for TemporaryFiles {
    fn drop(&mut self) {
        replace(self.outer.take());
    }
}

/// A new temporary file, if this thread has chosen a folder.
pub(crate) fn create() -> Option<Spool> {
    let folder = FOLDER.try_with(|folder| folder.borrow().clone()).ok()??;
    Some(Spool::new(folder.to_path_buf()))
}

/// Does nothing while the thread is ending.
fn replace(folder: Option<Arc<Path>>) -> Option<Arc<Path>> {
    FOLDER.try_with(|current| current.replace(folder)).ok()?
}
