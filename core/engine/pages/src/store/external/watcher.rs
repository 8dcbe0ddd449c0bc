//! [`Watcher`]: finds files that differ from the log, and describes how. What follows from that is
//! not decided here.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::Result;

use super::finding::{Difference, Examined, Finding};
use crate::checksum_file::{ChecksumFile, Stamp};
use crate::files::{Paths, is_sqlite_file};
use crate::places::Places;
use crate::store::catalog::Catalog;
use crate::store::database::{Database, FileState};
use crate::store::disk::{stamp_at, stored_origin};
use crate::store::errors::changed_again;
use crate::store::external_change::ExternalChange;
use crate::store::listing::Listing;
use crate::store::replicas::{Found, Replicas};
use crate::store::undo::Undo;
use crate::store::written_files::WrittenFiles;

/// Finds and describes what other programs have done to the files.
pub struct Watcher {
    places: Arc<Places>,
    catalog: Arc<Catalog>,
    replicas: Arc<Replicas>,
    undo: Arc<Undo>,
    written: Arc<WrittenFiles>,
    listing: Listing,
}

impl Watcher {
    pub(in crate::store) fn new(
        places: &Arc<Places>,
        catalog: &Arc<Catalog>,
        replicas: &Arc<Replicas>,
        undo: &Arc<Undo>,
        written: &Arc<WrittenFiles>,
    ) -> Watcher {
        Watcher {
            places: places.clone(),
            catalog: catalog.clone(),
            replicas: replicas.clone(),
            undo: undo.clone(),
            written: written.clone(),
            listing: Listing::new(places),
        }
    }

    /// Looks at the files, and returns the names of the databases that need a decision or a repair.
    /// A file that has changed within `settle_time` is left out, because it may be incomplete.
    ///
    /// Databases that are not in use are looked at only if `includes_idle`, since there can be very
    /// many.
    pub fn find_suspects(&self, settle_time: Duration, includes_idle: bool) -> BTreeSet<String> {
        if includes_idle {
            for database in self.catalog.all() {
                self.replicas.look_at(&database);
            }
        } else {
            for database in self.replicas.open_databases().filter(|open| open.is_in_use()) {
                self.replicas.look_at(&database);
            }
        }
        let problems = self.replicas.problems();
        let dropped = if includes_idle { self.undo.names() } else { BTreeSet::new() };
        let mut suspects = BTreeSet::from_iter(self.written.find_arrivals(&self.listing));
        for (name, _) in problems {
            if self.has_settled(&name, settle_time) {
                suspects.insert(name);
            }
        }
        suspects.extend(dropped.into_iter().filter(|name| self.undo.is_reused(name)));
        suspects
    }

    fn has_settled(&self, name: &str, settle_time: Duration) -> bool {
        let database = self.catalog.database(name);
        let mut file = database.file.lock();
        let Some(change) = &mut file.change else { return true };
        let found = Stamp::at(&self.places.paths(name).database);
        if found != change.found {
            change.found = found;
            change.found_since = env::now();
        }
        env::since(change.found_since) >= settle_time
    }

    /// The names of the SQLite files in `places` that the log does not know.
    pub fn find_new(&self, places: &Places) -> BTreeSet<String> {
        let unknown = places.list().filter(|name| !self.catalog.state(name).exists());
        unknown.filter(|name| is_sqlite_file(&places.paths(name).database)).collect()
    }

    /// Says that no change so far was made by an application that starts now.
    pub fn forget_recent_changes(&self) {
        self.written.clear();
        for database in self.catalog.all() {
            let mut file = database.file.lock();
            if !file.is_lent {
                self.replicas.notice_changes(&database, &mut file);
            }
            if let Some(change) = &mut file.change {
                change.is_recent = false;
            }
        }
    }

    /// The name that the file of the database `name` has now, if it was renamed within the places.
    pub fn new_name_of(&self, name: &str) -> Option<String> {
        let change = self.catalog.database(name).file.lock().change.clone()?;
        let is_deleted = change.descriptor.as_ref().is_some_and(|file| file.is_deleted());
        if is_deleted || !self.catalog.state(name).exists() {
            return None;
        }
        // A listing can miss a file that is renamed again meanwhile.
        let new_name = match change.descriptor.as_ref().and_then(|file| file.current_path()) {
            Some(path) => self.places.name_of(&path)?,
            None => {
                let inode = change.before.inode();
                self.listing.find(inode, change.found_since, |path| change.is_at(path))?
            }
        };
        if new_name == name {
            return None;
        }
        // The file is that database already if only the drop of the old name has failed.
        let found = self.replicas.inspect(&new_name);
        let is_adopted = matches!(found, Ok(Found::Ready(opened)) if opened.id != 0)
            && change.is_at(&self.places.paths(&new_name).database);
        (!is_adopted).then_some(new_name)
    }

    /// The database whose file was moved to `path`, if there is one. An open file is complete
    /// afterwards.
    pub fn old_name_of(&self, path: &Path) -> Option<String> {
        self.find_moved(self.catalog.all(), path)
    }

    /// Completes the file at `path` if it is that of a database in use. Closing the last connection
    /// completes the others.
    pub fn complete_if_moved(&self, path: &Path) {
        self.find_moved(self.replicas.open_databases().filter(|open| open.has_users()), path);
    }

    fn find_moved(
        &self,
        candidates: impl IntoIterator<Item = Arc<Database>>,
        path: &Path,
    ) -> Option<String> {
        let inode = stamp_at(path)?.inode();
        for database in candidates {
            let mut file = database.file.lock();
            if !file.is_lent && file.seen.is_some_and(|seen| seen.stamp.inode() == inode) {
                self.replicas.notice_changes(&database, &mut file);
            }
            if let Some(change) = &file.change
                && change.before.inode() == inode
                && change.is_at(path)
                && self.places.paths(&database.name).database != path
                && database.state().exists()
            {
                return Some(database.name.clone());
            }
        }
        None
    }

    /// Describes the file of `name`, for which [`Replicas::inspect`] has found a new file or
    /// damage.
    ///
    /// # Errors
    /// Disk errors; `Unavailable` while the database is being copied.
    pub fn examine(&self, name: &str) -> Result<Finding> {
        let new_name = self.new_name_of(name);
        let examined_path = self.places.paths(new_name.as_deref().unwrap_or(name)).database;
        let examined = Examined::at(&examined_path);
        let database = self.catalog.database(name);
        let paths = self.places.paths(name);
        let file = database.file.lock();
        self.replicas.check_available(&file)?;
        let exists = database.state().exists();
        if exists && !database.has_problem() {
            // Another task has dealt with what the caller has found.
            return Err(changed_again());
        }
        let is_recent = file.change.as_ref().is_some_and(|change| change.is_recent)
            && (new_name.is_some() || file.volume == self.places.volume_of(name));
        let difference = if let Some(new_name) = new_name {
            Difference::RenamedTo(new_name)
        } else if self.written.contains(&paths.database) {
            Difference::Written
        } else if self.undo.is_reused(name) {
            Difference::NewAfterDrop
        } else if !exists {
            Difference::New
        } else if stamp_at(&paths.database).is_none() {
            self.describe_missing(&database, &file, &paths)
        } else if self.is_foreign(&database, &file, &paths)? {
            Difference::Foreign
        } else {
            Difference::Damaged
        };
        examined.check(&examined_path)?;
        Ok(Finding { difference, is_recent, file: examined })
    }

    fn describe_missing(&self, database: &Database, file: &FileState, paths: &Paths) -> Difference {
        let name = &database.name;
        let Some(change) = self.change_in_place(name, file) else { return Difference::Damaged };
        let origin = stored_origin(paths);
        let is_unmounted = origin.is_some_and(|origin| !origin.is_mounted(&paths.database));
        let may_have_lost_power =
            !change.was_observed && !origin.is_some_and(|origin| origin.is_from_this_boot());
        if is_unmounted || self.places.volume_of(name).is_none() {
            Difference::OutOfReach
        } else if may_have_lost_power && has_unsynced_creation(database, paths) {
            // The application's new folder may not have been durable. The log has all pages.
            Difference::Damaged
        } else if paths.database.exists() && !change.has_other_file(&paths.database) {
            Difference::Emptied
        } else {
            Difference::Deleted
        }
    }

    fn is_foreign(&self, database: &Database, file: &FileState, paths: &Paths) -> Result<bool> {
        let found = Stamp::at(&paths.database);
        let was_rejected = file.rejected.zip(found).is_some_and(|(old, new)| old.describes(new));
        if file.is_damaged || was_rejected {
            return Ok(false);
        }
        let Some(checksums) = ChecksumFile::open(&paths.checksums) else { return Ok(false) };
        // A sealed file was complete and synced, so a power cut cannot have changed it.
        let position = database.state().position();
        if checksums.seal()? == Some(position) {
            return Ok(true);
        }
        let Some(change) = self.change_in_place(&database.name, file) else { return Ok(false) };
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
        Ok(is_replaced || had_every_commit(database, change, &checksums))
    }

    /// The change of `file`, unless that is in the data directory, whose files are not the
    /// application's to change or delete.
    fn change_in_place<'a>(&self, name: &str, file: &'a FileState) -> Option<&'a ExternalChange> {
        file.change.as_ref().filter(|_| self.places.has_place(name))
    }
}

/// Whether the database was created or replaced since its file was last synced.
fn has_unsynced_creation(database: &Database, paths: &Paths) -> bool {
    let seal = ChecksumFile::open(&paths.checksums).and_then(|file| file.seal().ok().flatten());
    let history = database.history.lock();
    // After a restart, the history can also list commits that had been synced.
    history.commits_after(seal).iter().any(|commit| commit.state.is_independent())
}

/// Whether a program that has changed the file in place has seen all commits.
fn had_every_commit(
    database: &Database,
    change: &ExternalChange,
    checksums: &ChecksumFile,
) -> bool {
    let is_same_boot = checksums.origin().is_some_and(|origin| origin.is_from_this_boot());
    // After a power cut, the record of a commit does not show that its pages were stored.
    let is_recorded_correctly = change.was_observed || is_same_boot;
    let history = database.history.lock();
    history.unsynced.is_empty() || (is_recorded_correctly && change.index >= history.state.index)
}
