//! [`Finding`]: how a file differs from the log.

use std::path::Path;
use std::time::SystemTime;

use quorumlite_base::error::Result;
use quorumlite_base::host::folder::FileId;

use crate::store::errors::changed_again;

/// How the file at the path of a database differs from the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Difference {
    /// The log has no such database.
    New,
    /// The same, but a database of this name was just dropped.
    NewAfterDrop,
    /// The application's SQLite has written the file elsewhere, and it was then moved here.
    Written,
    /// The database's file now has this other name.
    RenamedTo(String),
    /// The file was deleted, or moved out of the places.
    Deleted,
    /// The file was truncated to no bytes.
    Emptied,
    /// The file is gone because its volume is.
    OutOfReach,
    /// Another program has replaced the file, or has changed it while it had every commit.
    Foreign,
    /// The file has bad pages, lacks commits, or has been rejected before.
    Damaged,
}

/// The result of [`Watcher::examine`](super::Watcher::examine).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What has happened to the file.
    pub difference: Difference,
    /// It has happened on the same volume, while this process was running, and after the last
    /// [`Watcher::forget_recent_changes`](super::Watcher::forget_recent_changes).
    pub is_recent: bool,
    /// The file that this is about, at the new name if it was renamed.
    pub file: Examined,
}

/// Identifies the file that was at a path. A decision about it must not affect one that comes
/// later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Examined {
    pub(super) id: Option<FileId>,
    created: Option<SystemTime>,
    /// The file exists, and has no bytes.
    pub is_empty: bool,
}

impl Examined {
    /// The file that is at `path` now.
    pub fn at(path: &Path) -> Examined {
        let found = path.metadata().ok();
        Examined {
            id: FileId::of_target(path).ok(),
            created: found.as_ref().and_then(|found| found.created().ok()),
            is_empty: found.is_some_and(|found| found.len() == 0),
        }
    }

    /// Fails unless this is still the file at `path`.
    pub(super) fn check(self, path: &Path) -> Result<()> {
        if self == Examined::at(path) { Ok(()) } else { Err(changed_again()) }
    }
}
