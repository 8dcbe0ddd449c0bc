//! The startup folder of a `run` that is root. Its command may become any user, so everybody must be
//! able to read the hooks and the extension, and nobody else to change them.

use std::fs::{self, DirBuilder, Metadata, Permissions};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::{env, io};

use quorumlite::{Error, ErrorCode, Result};
use rustix::fs::StatVfsMountFlags;
use tempfile::TempDir;

/// Where the folder is if root's own cache is private, as it usually is.
const SYSTEM_FOLDERS: [&str; 2] = ["/var/cache/quorumlite", "/run/quorumlite"];
const STICKY: u32 = 0o1000;

/// Creates the folder in the first suitable location. Also returns the path of `extension`, or of a
/// copy in the folder if other users cannot read the original, or can change it.
///
/// # Errors
/// `Config` (`CONFIG_PERMISSION`) if there is no such location.
pub fn create(cache: Option<PathBuf>, extension: &Path) -> Result<(TempDir, PathBuf)> {
    let caches = cache.into_iter().chain(SYSTEM_FOLDERS.map(PathBuf::from));
    let mut parents = caches.chain([env::temp_dir()]);
    parents.find_map(|parent| create_in(&parent, extension).ok()).ok_or_else(|| {
        let message = format!(
            "cannot write the startup scripts, and a copy of {} if that is private, where all \
             users can read them: set XDG_CACHE_HOME to such a folder that only root can change",
            extension.display()
        );
        Error::new(ErrorCode::ConfigPermission, message)
    })
}

fn create_in(parent: &Path, extension: &Path) -> io::Result<(TempDir, PathBuf)> {
    let parent = quorumlite::tool::files::resolve(parent);
    // From the top, so that nobody can change what has been checked.
    for folder in parent.ancestors().collect::<Vec<_>>().into_iter().rev() {
        if DirBuilder::new().mode(0o700).create(folder).is_ok() {
            fs::set_permissions(folder, Permissions::from_mode(0o755))?;
        }
        let found = folder.symlink_metadata()?;
        if !found.is_dir() || !is_public(&found) || !is_only_roots(&found) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
    }
    let mut builder = tempfile::Builder::new();
    builder.prefix("quorumlite-run-").permissions(Permissions::from_mode(0o700));
    let folder = builder.tempdir_in(parent)?;
    let extension = publish(extension, folder.path())?;
    fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
    Ok((folder, extension))
}

fn publish(extension: &Path, folder: &Path) -> io::Result<PathBuf> {
    let is_safe = |found: Metadata| is_public(&found) && is_only_roots(&found);
    if extension.ancestors().all(|path| path.metadata().is_ok_and(is_safe)) {
        return Ok(extension.to_owned());
    }
    if rustix::fs::statvfs(folder)?.f_flag.contains(StatVfsMountFlags::NOEXEC) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    // SQLite derives the name of the entry point from that of the file.
    let copy = folder.join("quorumlite.so");
    fs::copy(extension, &copy)?;
    fs::set_permissions(&copy, Permissions::from_mode(0o755))?;
    Ok(copy)
}

/// Whether all users can enter this folder, or read this file.
fn is_public(found: &Metadata) -> bool {
    let needed = if found.is_dir() { 0o011 } else { 0o044 };
    found.mode() & needed == needed
}

/// Whether nobody else can change this file, or replace what root puts in this folder.
fn is_only_roots(found: &Metadata) -> bool {
    let is_sticky = found.is_dir() && found.mode() & STICKY != 0;
    found.uid() == 0 && (found.mode() & 0o022 == 0 || is_sticky)
}
