//! Temporary folders in the data directory, for backups and loads in progress.

use std::path::{Path, PathBuf};

use quorumlite_base::error::Result;
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files;
use quorumlite_cluster::random::random_u64;

use crate::local::LocalNode;

/// A new name for a [`Folder`] in the data directory. What a process leaves there goes when the node is opened.
pub(super) fn scratch(node: &LocalNode) -> Result<PathBuf> {
    Ok(node.core()?.replica.identity.staging_dir()?.join(format!("{:016x}", random_u64()?)))
}

/// Deletes the folder and its content when dropped.
pub(super) struct Folder(PathBuf);

impl Folder {
    pub(super) fn make(path: PathBuf) -> Result<Folder> {
        files::create_dir_all(&path).map_err(|e| backup_failed("create", &path, e))?;
        Ok(Folder(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(e) = files::remove_dir_all(&self.0) {
            tracing::warn!(path = %self.0.display(), error = %e, "a copy of a file that was loaded is left");
        }
    }
}
