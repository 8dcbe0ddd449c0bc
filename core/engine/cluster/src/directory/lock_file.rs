//! [`LockFile`]: tells other processes who has locked a data directory.
//!
//! The first line is the ID of the process that locked it last. A second line says that this
//! process accepts clients. The content is only a hint: it stays after the lock is released, and is
//! replaced just after the lock is taken.

use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};

use quorumlite_base::error::{Error, ErrorCode};
use quorumlite_base::host::folder::{FileId, Folder};
use quorumlite_base::host::system;

pub(crate) const LOCK_FILE: &str = "quorumlite.lock";
const ACCEPTS_CLIENTS: &str = "shared";

/// The location of a lock file, which need not exist.
pub struct LockFile {
    dir: PathBuf,
    path: PathBuf,
}

impl LockFile {
    pub fn of(dir: &Path) -> LockFile {
        LockFile { dir: dir.to_owned(), path: dir.join(LOCK_FILE) }
    }

    /// Records this process as the holder.
    pub(crate) fn write(locked: &mut File, accepts_clients: bool) -> io::Result<()> {
        let mode = if accepts_clients { ACCEPTS_CLIENTS } else { "" };
        locked.rewind()?;
        locked.set_len(0)?;
        locked.write_all(format!("{}\n{mode}", std::process::id()).as_bytes())
    }

    /// The last holder, if it is alive, and whether it accepts clients.
    fn read(&self) -> Option<(i32, bool)> {
        let text = fs::read_to_string(&self.path).ok()?;
        let mut lines = text.lines();
        let pid = lines.next()?.parse().ok().filter(|pid| system::is_alive(*pid))?;
        Some((pid, lines.next() == Some(ACCEPTS_CLIENTS)))
    }

    /// Changes when the directory is removed or replaced.
    pub fn id(&self) -> Option<FileId> {
        FileId::at(&self.path).ok()
    }

    /// Whether it is certain that no process holds the lock. Takes the lock for an instant.
    pub fn is_free(&self) -> bool {
        match Folder::open(&self.dir).and_then(|folder| folder.open_file(LOCK_FILE)) {
            Ok(file) => system::try_lock(&file).unwrap_or(false) && system::unlock(&file).is_ok(),
            Err(e) => matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
        }
    }

    /// Whether the holder is a check, a recovery, or a node without a socket.
    pub fn refuses_clients(&self) -> bool {
        matches!(self.read(), Some((_, false)))
    }

    /// Names the holder, for error messages.
    pub fn holder(&self) -> String {
        match self.read() {
            Some((pid, _)) if u32::try_from(pid) == Ok(std::process::id()) => {
                format!("this process ({pid})")
            }
            Some((pid, _)) => format!("another process ({pid})"),
            None => "another process".to_owned(),
        }
    }

    /// The error for a locked directory that cannot be shared.
    pub fn in_use(&self) -> Error {
        let reason = if self.refuses_clients() {
            "which has no socket or is checking or recovering it"
        } else {
            "and this call needs exclusive access"
        };
        let dir = self.dir.display();
        let holder = self.holder();
        let message = format!(
            "the data directory {dir} is in use by {holder}, {reason}; close it there first"
        );
        Error::new(ErrorCode::ConfigInUse, message)
    }
}
