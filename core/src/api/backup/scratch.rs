//! [`Scratch`]: the temporary folder of a backup or a load.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use quorumlite_base::error::Result;
use quorumlite_base::host::disk::{self, backup_failed};
use quorumlite_base::host::{files, private, system};
use quorumlite_base::random::random_u64;

use crate::backend::Backend;

const PREFIX: &str = "quorumlite.scratch-";
/// A file that is locked while the folder is in use. Its user may outlive the node's owner.
const LOCK: &str = "lock";

/// Dropping it deletes the folder.
pub(crate) struct Scratch {
    path: PathBuf,
    lock: Option<File>,
}

impl Scratch {
    /// Creates a folder, in the data directory if that has room for two copies of the database.
    /// Blocks.
    pub(super) fn new(node: &Backend) -> Result<Scratch> {
        let mount = node.sql().pool.mount();
        let bytes = files::len(&mount.path(&node.sql().database)).unwrap_or(0);
        let parent =
            disk::alternative_to(mount.dir(), 2 * bytes).unwrap_or_else(|| mount.dir().to_owned());
        let path = parent.join(format!("{PREFIX}{:016x}", random_u64()?));
        private::create_dir(&path).map_err(|e| backup_failed("create", &path, e))?;
        let mut scratch = Scratch { path, lock: None };
        scratch.lock =
            lock(&scratch.path).map_err(|e| backup_failed("create", &scratch.path, e))?;
        Ok(scratch)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Deletes the folders that killed processes have left in the data directory `dir`. Blocks.
    pub(crate) fn remove_abandoned(dir: &Path) {
        let is_ours = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(PREFIX))
        };
        for path in files::list(dir).into_iter().flatten().filter(is_ours) {
            if let Ok(lock @ Some(_)) = lock(&path) {
                drop(Scratch { path, lock });
            }
        }
    }
}

/// Returns `None` if the folder is in use.
fn lock(folder: &Path) -> io::Result<Option<File>> {
    let file = private::create_file(&folder.join(LOCK), private::Existing::Keep)?;
    Ok(system::try_lock(&file)?.then_some(file))
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // On Windows, an open file prevents the removal of its folder.
        self.lock = None;
        if let Err(error) = files::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a temporary folder");
        }
    }
}
