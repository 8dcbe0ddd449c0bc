//! Describes how a file differs from the log. What follows from that is not decided here.

use std::path::Path;
use std::time::SystemTime;

use quorumlite_base::error::Result;
use quorumlite_base::host::folder::FileId;

use super::external::ExternalChange;
use super::replay::stamp_at;
use super::{Database, File, Store, changed_again};
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::files::{Paths, is_sqlite_file};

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

/// The result of [`Store::examine`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// What has happened to the file.
    pub difference: Difference,
    /// It has happened on the same volume, while this process was running, and after the last
    /// [`Store::forget_recent_changes`].
    pub is_recent: bool,
    /// The file that this is about, at the new name if it was renamed.
    pub file: Examined,
}

/// Identifies the file that was at a path. A decision about it must not affect one that comes later.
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

    pub(super) fn check(self, path: &Path) -> Result<()> {
        if self == Examined::at(path) { Ok(()) } else { Err(changed_again()) }
    }
}

impl Store {
    /// Describes the file of `name`, for which [`Store::inspect`] has found a new file or damage.
    ///
    /// # Errors
    /// Disk errors; `Unavailable` while the database is being copied.
    pub fn examine(&self, name: &str) -> Result<Finding> {
        let new_name = self.new_name_of(name);
        let examined_path = self.places.paths(new_name.as_deref().unwrap_or(name)).database;
        let examined = Examined::at(&examined_path);
        let database = self.database(name);
        let paths = self.places.paths(name);
        let file = database.file.lock();
        self.check_available(&file)?;
        let exists = database.history.lock().state.exists();
        if exists && database.history.lock().problem.is_none() {
            // Another task has dealt with what the caller has found.
            return Err(changed_again());
        }
        let is_recent = file.change.as_ref().is_some_and(|change| change.is_recent)
            && (new_name.is_some() || file.volume == self.places.volume_of(name));
        let difference = if let Some(new_name) = new_name {
            Difference::RenamedTo(new_name)
        } else if self.written.contains(&paths.database) {
            Difference::Written
        } else if self.is_reused(name) {
            Difference::NewAfterDrop
        } else if !exists {
            Difference::New
        } else if stamp_at(&paths.database).is_none() {
            self.describe_missing(name, &file, &paths)
        } else if self.is_foreign(&database, &file, &paths)? {
            Difference::Foreign
        } else {
            Difference::Damaged
        };
        examined.check(&examined_path)?;
        Ok(Finding { difference, is_recent, file: examined })
    }

    /// Whether a SQLite file has taken the name of a database that was just dropped.
    pub fn is_reused(&self, name: &str) -> bool {
        !self.state(name).exists()
            && self.places.has_place(name)
            && is_sqlite_file(&self.places.paths(name).database)
            && self.copies.last_version_of(name).is_some()
    }

    fn describe_missing(&self, name: &str, file: &File, paths: &Paths) -> Difference {
        // The files in the data directory are not the application's to delete.
        let Some(change) = file.change.as_ref().filter(|_| self.places.has_place(name)) else {
            return Difference::Damaged;
        };
        let origin = ChecksumFile::open(&paths.checksums).and_then(|checksums| checksums.origin());
        let is_unmounted = origin.is_some_and(|origin| !origin.is_mounted(&paths.database));
        if is_unmounted || self.places.volume_of(name).is_none() {
            Difference::OutOfReach
        } else if paths.database.exists() && !change.has_other_file(&paths.database) {
            Difference::Emptied
        } else {
            Difference::Deleted
        }
    }

    fn is_foreign(&self, database: &Database, file: &File, paths: &Paths) -> Result<bool> {
        let found = Stamp::at(&paths.database);
        let was_rejected = file.rejected.zip(found).is_some_and(|(old, new)| old.describes(new));
        if file.is_damaged || was_rejected {
            return Ok(false);
        }
        let Some(checksums) = ChecksumFile::open(&paths.checksums) else { return Ok(false) };
        let position = database.history.lock().state.position();
        if checksums.seal()? == Some(position) {
            return Ok(true);
        }
        let has_place = self.places.has_place(&database.name);
        let Some(change) = file.change.as_ref().filter(|_| has_place) else { return Ok(false) };
        let is_replaced = change.has_other_file(&paths.database);
        if is_replaced && change.was_observed {
            return Ok(true);
        }
        // A power cut, or a copy of the whole folder, gives our own file another stamp.
        if let Some(writer) = &file.writer
            && writer.has_checkpointed_content()?
        {
            return Ok(false);
        }
        Ok(is_replaced || self.had_every_commit(database, change, &checksums))
    }

    /// Whether a program that has changed the file in place has seen all commits.
    fn had_every_commit(
        &self,
        database: &Database,
        change: &ExternalChange,
        checksums: &ChecksumFile,
    ) -> bool {
        let is_same_boot = checksums.origin().is_some_and(|origin| origin.is_from_this_boot());
        let history = database.history.lock();
        // After a power cut, the record of a commit does not show that its pages were stored.
        let is_recorded_correctly = change.was_observed || is_same_boot;
        history.unsynced.is_empty() || is_recorded_correctly && change.index >= history.state.index
    }
}
