//! [`Files`]: the paths of the database's files, and durable operations on them.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::disk::Cause;
use quorumlite_base::host::{disk, files};

use crate::runtime::internal::node_error;

/// The folder of the database within a node's directory.
const FOLDER: &str = "state";

/// Not named `.db`, to discourage opening it with other tools.
const FILE: &str = "quorumlite.replica";

/// A page image that is being received.
const INCOMING: &str = "incoming.image";

/// The paths of the database.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    pub(crate) folder: PathBuf,
    pub main: PathBuf,
    pub wal: PathBuf,
    pub(crate) shm: PathBuf,
    /// The record of how much of the WAL is durable.
    pub(crate) synced: PathBuf,
    /// The file in which an image is assembled or received.
    pub incoming: PathBuf,
}

impl Files {
    /// Creates the folder, and removes the remains of an interrupted transfer.
    pub(crate) fn prepare(dir: &Path) -> Result<Files> {
        let files = Files::in_directory(dir);
        if !files.folder.is_dir() {
            files::create_dir_all(&files.folder)
                .map_err(|e| disk_error("create", &files.folder, e))?;
            sync_dir(dir)?;
        }
        remove_with_journals(&files.incoming)?;
        files.make_main()?;
        Ok(files)
    }

    /// Creates an empty main file if it is missing, and so cannot be open. SQLite would make it
    /// world-readable, and copies its permissions to the other files.
    fn make_main(&self) -> Result<()> {
        match files::create_new(&self.main) {
            Ok(true) => self.sync_dir(),
            Ok(false) => Ok(()),
            Err(e) => Err(disk_error("create", &self.main, e)),
        }
    }

    /// Where the files are within `dir`, a node's directory.
    pub(crate) fn in_directory(dir: &Path) -> Files {
        let folder = dir.join(FOLDER);
        Files {
            main: folder.join(FILE),
            wal: folder.join(format!("{FILE}-wal")),
            shm: folder.join(format!("{FILE}-shm")),
            synced: folder.join(format!("{FILE}-synced")),
            incoming: folder.join(INCOMING),
            folder,
        }
    }

    /// Whether another program has deleted the WAL. A node never does while the record exists.
    pub(crate) fn has_lost_wal(&self) -> bool {
        self.main.exists() && self.synced.exists() && !self.wal.exists()
    }

    /// Removes a WAL index file left by an older version or another program. Ours is in memory.
    pub(crate) fn remove_wal_index(&self) -> Result<()> {
        if cfg!(unix) { remove(&self.shm) } else { Ok(()) }
    }

    pub(crate) fn sync_dir(&self) -> Result<()> {
        sync_dir(&self.folder)
    }

    /// Replaces the closed and fully checkpointed database with `image`.
    ///
    /// The old WAL is durably removed first, so that a crash never pairs it with the new file.
    pub(crate) fn replace_main(&self, image: &Path) -> Result<()> {
        remove(&self.synced)?;
        self.sync_dir()?;
        remove(&self.wal)?;
        remove(&self.shm)?;
        self.sync_dir()?;
        files::rename(image, &self.main).map_err(|e| disk_error("rename", image, e))?;
        self.sync_dir()
    }
}

fn remove(path: &Path) -> Result<()> {
    match files::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(disk_error("remove", path, e)),
        _ => Ok(()),
    }
}

/// Removes a closed database and its journals, which SQLite would apply to the next one.
pub(crate) fn remove_with_journals(path: &Path) -> Result<()> {
    for ending in ["-journal", "-wal", "-shm"] {
        remove(&beside(path, ending))?;
    }
    remove(path)
}

/// Makes the names in a folder durable.
pub(crate) fn sync_dir(path: &Path) -> Result<()> {
    files::sync_dir(path).map_err(|e| disk_error("sync", path, e))
}

pub(crate) fn disk_error(verb: &str, path: &Path, e: io::Error) -> Error {
    let text = format!("cannot {verb} {}: {e}", path.display());
    let cause = Cause::of(&e);
    let advised = format!("{text}; {}", cause.advice());
    match cause {
        Cause::TooManyFiles => disk::too_many_files(text),
        Cause::Permission | Cause::NoDirectory => {
            Error::new(ErrorKind::Config, "DATA_DIRECTORY", advised)
        }
        _ => node_error("DISK_ERROR", advised),
    }
    .with_source(e)
}

/// Appends `ending` to `path`, as SQLite does for its journal files.
pub(crate) fn beside(path: &Path, ending: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(ending);
    name.into()
}

/// SQLite's `MAX_PATHNAME`, less what it adds for the names of other files.
const MAX_PATH_BYTES: usize = 512 - 8;

/// Makes `path` absolute, since SQLite parses a name that starts with `file:` as a URI.
///
/// # Errors
/// `Config` (`CONFIG_DIRECTORY`) if it is longer than SQLite can use.
pub(crate) fn absolute(path: &Path) -> quorumlite_base::error::Result<PathBuf> {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    if absolute.as_os_str().len() > MAX_PATH_BYTES {
        return Err(Error::config(
            "CONFIG_DIRECTORY",
            format!(
                "the path of the database, {}, is longer than the {MAX_PATH_BYTES} bytes that \
                 SQLite can use; choose a data directory with a shorter path",
                absolute.display()
            ),
        ));
    }
    Ok(absolute)
}
