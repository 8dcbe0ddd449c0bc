//! [`Target`]: builds a backup in a temporary folder, then moves it into place atomically.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind as IoKind, Write};
use std::path::{Path, PathBuf};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::descriptors::open_above;
use quorumlite_base::host::disk::{backup_failed, check_free_space};
use quorumlite_base::host::durable;
#[cfg(unix)]
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::fork::CloseOnFork;
use quorumlite_base::host::write_back::WriteBack;
use quorumlite_base::host::{files, private, system};

use crate::is_data_directory;

/// The suffix of the temporary folder.
const PARTIAL: &str = ".quorumlite-partial";

const IN_PROGRESS: &str = "another backup is being written there: wait until it finishes";

/// SQLite's path limit (`MAX_PATHNAME`), less space for the file names in the folder.
const MAX_PATH: usize = 512 - 32;

/// The destination of a backup. Dropping it removes the temporary folder.
pub struct Target {
    path: PathBuf,
    above: PathBuf,
    folder: PathBuf,
    /// Excludes concurrent backups to the same path.
    lock: CloseOnFork<File>,
    overwrite: bool,
}

impl Target {
    /// Validates `path` and creates the temporary folder.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`, `CONFIG_EXISTS`); `BACKUP_FAILED`.
    pub fn prepare(path: &Path, overwrite: bool) -> Result<Target> {
        let absolute = std::path::absolute(path).map_err(|e| invalid_path(path, e))?;
        let (Some(above), Some(name)) = (absolute.parent(), absolute.file_name()) else {
            return Err(invalid_path(path, "it is a directory: add a file name to the path"));
        };
        let above = system::canonicalize(above)
            .map_err(|e| invalid_path(path, format!("{} cannot be used: {e}", above.display())))?;
        if let Some(node) = above.ancestors().find(|folder| is_data_directory(folder)) {
            let reason =
                format!("{} is the data directory of a node: choose another path", node.display());
            return Err(invalid_path(path, reason));
        }
        let path = above.join(name);
        let mut folder = OsString::from(&path);
        folder.push(PARTIAL);
        if folder.len() > MAX_PATH {
            return Err(invalid_path(
                &path,
                "the path is too long for SQLite: choose a shorter one",
            ));
        }
        check(&path, overwrite)?;
        let folder = PathBuf::from(folder);
        let lock = lock(&folder, &path)?;
        let target = Target { path, above, folder, lock, overwrite };
        target.clear().map_err(|e| backup_failed("clear", &target.folder, e))?;
        Ok(target)
    }

    /// The path of a file in the folder.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// The folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Syncs `file`, moves it to the destination and returns its size in bytes.
    ///
    /// # Errors
    /// Those of [`Target::prepare`]; cancellation.
    pub fn publish(self, file: &Path, cancel: &Cancel) -> Result<u64> {
        let failed = |e| backup_failed("write", &self.path, e);
        let opened = open_above(|| File::options().write(true).open(file)).map_err(failed)?;
        durable::sync_all(&opened).map_err(failed)?;
        let bytes = opened.metadata().map_err(failed)?.len();
        if let Some(reason) = cancel.reason() {
            return Err(reason);
        }
        // The destination may have been created meanwhile.
        check(&self.path, self.overwrite)?;
        let linked = if self.overwrite { Ok(false) } else { link(file, &self.path) };
        match linked {
            Ok(true) => {}
            Ok(false) => system::rename(file, &self.path).map_err(failed)?,
            Err(e) if e.kind() == IoKind::AlreadyExists => return Err(exists(&self.path)),
            Err(e) => return Err(failed(e)),
        }
        match system::sync_foreign_dir(&self.above) {
            // Syncing a directory may be unsupported or not permitted.
            Err(e)
                if !matches!(
                    e.kind(),
                    IoKind::PermissionDenied | IoKind::InvalidInput | IoKind::Unsupported
                ) =>
            {
                Err(failed(e))
            }
            _ => Ok(bytes),
        }
    }

    /// Removes files left by a killed process.
    fn clear(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.folder)? {
            fs::remove_file(entry?.path())?;
        }
        Ok(())
    }
}

/// A file that refuses to fill the disk, and writes back in small increments.
pub struct ThrottledFile(File, WriteBack);

impl ThrottledFile {
    /// # Errors
    /// `BACKUP_FAILED`.
    pub fn create(file: &Path) -> Result<ThrottledFile> {
        let file = files::create(file).map_err(|e| backup_failed("create", file, e))?;
        Ok(ThrottledFile(file, WriteBack::default()))
    }
}

impl Write for ThrottledFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        check_free_space(&self.0, bytes.len() as u64)?;
        let written = self.0.write(bytes)?;
        self.1.wrote(&self.0, written, true).map(|()| written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        if let Err(e) = self.clear().and_then(|()| fs::remove_dir(&self.folder)) {
            tracing::warn!(path = %self.folder.display(), error = %e, "cannot remove a partial backup");
        }
        // A child that was forked meanwhile may hold a copy of the descriptor.
        let _ = system::unlock(&self.lock);
    }
}

/// Creates a hard link unless `path` exists. Returns false if links are unsupported.
fn link(file: &Path, path: &Path) -> io::Result<bool> {
    match fs::hard_link(file, path) {
        Ok(()) => Ok(true),
        Err(e) if matches!(e.kind(), IoKind::AlreadyExists | IoKind::StorageFull) => Err(e),
        Err(_) => Ok(false),
    }
}

/// Creates and locks `folder`. Fails if another backup to `path` is running.
#[cfg(unix)]
fn lock(folder: &Path, path: &Path) -> Result<CloseOnFork<File>> {
    if fs::symlink_metadata(folder).is_ok_and(|found| found.is_symlink()) {
        return Err(invalid_path(path, format!("{} is a link: remove it", folder.display())));
    }
    loop {
        match private::create_dir(folder) {
            Err(e) if e.kind() != IoKind::AlreadyExists => {
                return Err(backup_failed("create", folder, e));
            }
            _ => {}
        }
        let opened = File::open(folder).and_then(CloseOnFork::new);
        let lock = match opened {
            // The previous owner has just removed it.
            Err(e) if e.kind() == IoKind::NotFound => continue,
            opened => opened.map_err(|e| backup_failed("open", folder, e))?,
        };
        // Some file systems have no locks.
        if !system::try_lock(&lock).unwrap_or(true) {
            return Err(invalid_path(path, IN_PROGRESS));
        }
        let id = FileId::of(&lock).map_err(|e| backup_failed("open", folder, e))?;
        if FileId::at(folder).is_ok_and(|found| found == id) {
            return Ok(lock);
        }
    }
}

/// Windows cannot lock a directory. Use an exclusively opened file beside it, which the system
/// deletes on close or process exit.
#[cfg(windows)]
fn lock(folder: &Path, path: &Path) -> Result<CloseOnFork<File>> {
    use std::os::windows::fs::OpenOptionsExt;

    use windows_sys::Win32::Foundation::ERROR_SHARING_VIOLATION;
    use windows_sys::Win32::Storage::FileSystem::FILE_FLAG_DELETE_ON_CLOSE;

    if fs::symlink_metadata(folder).is_ok_and(|found| found.is_symlink()) {
        return Err(invalid_path(path, format!("{} is a link: remove it", folder.display())));
    }
    let mut options = File::options();
    options.write(true).create(true).share_mode(0).custom_flags(FILE_FLAG_DELETE_ON_CLOSE);
    let lock =
        match options.open(folder.with_extension("quorumlite-lock")).and_then(CloseOnFork::new) {
            Err(e) if system::is_one_of(&e, &[ERROR_SHARING_VIOLATION]) => {
                return Err(invalid_path(path, IN_PROGRESS));
            }
            // The parent was just resolved, so it exists but is not a directory.
            Err(e) if e.kind() == IoKind::NotFound => {
                return Err(backup_failed("create", folder, IoKind::NotADirectory.into()));
            }
            opened => opened.map_err(|e| backup_failed("create", folder, e))?,
        };
    match private::create_dir(folder) {
        Err(e) if e.kind() != IoKind::AlreadyExists => Err(backup_failed("create", folder, e)),
        _ => Ok(lock),
    }
}

fn check(path: &Path, overwrite: bool) -> Result<()> {
    for ending in ["-wal", "-journal"] {
        let mut left = OsString::from(path);
        left.push(ending);
        let left = PathBuf::from(left);
        if fs::metadata(&left).is_ok_and(|found| found.len() > 0) {
            let reason = format!(
                "SQLite would treat {} as part of it: close the database that owns this file, or \
                 remove it",
                left.display()
            );
            return Err(invalid_path(path, reason));
        }
    }
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if path.is_dir() {
        Err(invalid_path(path, "it is a directory: add a file name to the path"))
    } else if !found.is_file() && !is_link_to_file(path) {
        Err(invalid_path(path, "it is not a regular file"))
    } else if !overwrite {
        Err(exists(path))
    } else {
        Ok(())
    }
}

/// Whether `path` is a link to a regular file or a dangling link. Links to descriptors, such as
/// `/dev/stdout`, never qualify.
fn is_link_to_file(path: &Path) -> bool {
    let is_plain = |to: PathBuf| !to.starts_with("/proc") && !to.starts_with("/dev/fd");
    fs::read_link(path).is_ok_and(is_plain) && fs::metadata(path).ok().is_none_or(|to| to.is_file())
}

fn exists(path: &Path) -> Error {
    Error::new(
        ErrorCode::ConfigExists,
        format!("{} already exists: choose another name, or set overwrite", path.display()),
    )
}

fn invalid_path(path: &Path, reason: impl std::fmt::Display) -> Error {
    let message = format!("cannot write a backup to {}: {reason}", path.display());
    Error::invalid(message)
}
