//! Temporary folders for backups and loads in progress.

use std::path::{Path, PathBuf};

use quorumlite_base::error::Result;
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files;
use quorumlite_cluster::random::random_u64;

use crate::local::LocalNode;

/// A new path for a [`StagingDir`] with room for two copies of the database, if possible in the
/// data directory. Opening the node removes leftovers there.
pub(super) fn scratch(node: &LocalNode) -> Result<PathBuf> {
    let core = node.core()?;
    let bytes = 2 * core.consensus.database().usage().size;
    Ok(core.replica.identity.staging_dir_for(bytes)?.join(format!("{:016x}", random_u64()?)))
}

/// Deletes the folder and its content when dropped.
pub(super) struct StagingDir(PathBuf);

impl StagingDir {
    pub(super) fn make(path: PathBuf) -> Result<StagingDir> {
        files::create_dir_all(&path).map_err(|e| backup_failed("create", &path, e))?;
        Ok(StagingDir(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for StagingDir {
    fn drop(&mut self) {
        if let Err(e) = files::remove_dir_all(&self.0) {
            tracing::warn!(path = %self.0.display(), error = %e, "cannot remove a staging directory");
        }
    }
}
