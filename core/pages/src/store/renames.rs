//! Finds renamed files by their stamps, and gives them the commits that stayed behind in the WAL.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::system;

use super::replay::stamp_at;
use super::{Database, Found, Store, changed_again};
use crate::checksum_file::Stamp;
use crate::file::{File, at};
use crate::files::{has_own_wal, remove};
use crate::lock_file::LockFile;
use crate::markers::BusyMarker;

/// The places are listed at most this often for files that went missing together.
const LISTING_TIME: Duration = Duration::from_secs(2);

/// The names of the files in the places, by inode.
pub(super) struct Listing {
    begun: Instant,
    ended: Instant,
    names: BTreeMap<u64, Vec<String>>,
}

impl Store {
    /// The name that the file of the database `name` has now, if it was renamed within the places.
    pub fn new_name_of(&self, name: &str) -> Option<String> {
        let change = self.database(name).file.lock().change.clone()?;
        let is_deleted = change.descriptor.as_ref().is_some_and(|file| file.is_deleted());
        if is_deleted || !self.state(name).exists() {
            return None;
        }
        // A listing can miss a file that is renamed again meanwhile.
        let found = match change.descriptor.as_ref().and_then(|file| file.current_path()) {
            Some(path) => self.places.name_of(&path),
            None => self
                .find_in_places(change.before.inode(), change.latest.1, |path| change.is_at(path)),
        };
        let found = found.filter(|found| found != name)?;
        // The file is that database already if only the drop of the old name has failed.
        let is_adopted = matches!(self.inspect(&found), Ok(Found::Ready(opened)) if opened.id != 0)
            && change.is_at(&self.places.paths(&found).database);
        (!is_adopted).then_some(found)
    }

    /// The database whose file was moved to `path`, if there is one. An open file is complete afterwards.
    pub fn old_name_of(&self, path: &Path) -> Option<String> {
        self.find_moved(self.all(), path)
    }

    /// Completes the file at `path` if it is that of a database in use. Closing the last connection
    /// completes the others.
    pub fn complete_if_moved(&self, path: &Path) {
        let open = self.open.lock().clone();
        self.find_moved(open.into_iter().filter(|database| database.has_users()), path);
    }

    fn find_moved(
        &self,
        candidates: impl IntoIterator<Item = Arc<Database>>,
        path: &Path,
    ) -> Option<String> {
        let inode = stamp_at(path)?.inode();
        let has_moved = |database: &Arc<Database>| {
            let mut file = database.file.lock();
            if !file.is_lent && file.seen.is_some_and(|(stamp, _)| stamp.inode() == inode) {
                self.notice_changes(database, &mut file);
            }
            let Some(change) = &file.change else { return false };
            change.before.inode() == inode
                && change.is_at(path)
                && self.places.paths(&database.name).database != path
                && database.history.lock().state.exists()
        };
        candidates.into_iter().find(has_moved).map(|database| database.name.clone())
    }

    /// The name of the file with `inode` that `is_wanted`, and that has not moved after `since`.
    pub(super) fn find_in_places(
        &self,
        inode: u64,
        since: Instant,
        is_wanted: impl Fn(&Path) -> bool,
    ) -> Option<String> {
        let find = |listing: &Listing| {
            let mut names = listing.names.get(&inode)?.iter();
            names.find(|name| is_wanted(&self.places.paths(name).database)).cloned()
        };
        let mut cached = self.listing.lock();
        if let Some(listing) = &*cached
            && listing.begun > since
            && env::since(listing.ended) < LISTING_TIME
            && (!listing.names.contains_key(&inode) || find(listing).is_some())
        {
            return find(listing);
        }
        let begun = env::now();
        let mut names = BTreeMap::<_, Vec<_>>::new();
        for name in self.places.list() {
            if let Some(stamp) = stamp_at(&self.places.paths(&name).database) {
                names.entry(stamp.inode()).or_default().push(name);
            }
        }
        find(cached.insert(Listing { begun, ended: env::now(), names }))
    }

    /// Gives the file of the database `name`, which is now called `new_name`, every applied commit.
    ///
    /// # Errors
    /// `Corruption` if the log does not continue it; `Unavailable` if it has moved again; disk errors.
    pub fn complete_renamed(&self, name: &str, new_name: &str) -> Result<()> {
        let old = self.places.paths(name);
        let new = self.places.paths(new_name);
        let mut source = self.lend(name)?;
        let mut target = self.lend(new_name)?;
        let is_taken = self.state(new_name).exists() && target.database.file.lock().seen.is_some();
        let change = source.database.file.lock().change.clone();
        let change = change
            .filter(|change| !is_taken && change.is_at(&new.database))
            .ok_or_else(changed_again)?;
        let _busy = BusyMarker::new(&self.places, new_name);
        source.writer = None;
        target.writer = None;
        if change.previous_file().is_some() && change.index >= self.state(name).index {
            return Ok(());
        }
        self.retire_own_wal(&new)?;
        if has_own_wal(&old) {
            let wal = old.beside("-wal");
            remove(&old.beside("-shm"))?;
            remove(&new.beside("-shm"))?;
            system::rename(&wal, new.beside("-wal")).map_err(at(&wal))?;
        }
        let open = || File::open_existing(&new.database, false);
        let descriptor = LockFile::open(&new.database, false, None, open)?;
        let was_touched = change.descriptor.is_some() && change.previous_file().is_none();
        let completed = self.complete_copy(name, &new.database);
        if FileId::of_target(&new.database).ok() != Some(descriptor.id()?) {
            return Err(changed_again());
        }
        let mut file = source.database.file.lock();
        let Some(change) = &mut file.change else { return Err(changed_again()) };
        change.descriptor = None;
        if was_touched
            && completed.as_ref().is_err_and(|error| error.kind() == ErrorKind::Corruption)
        {
            // Another program has written to the complete file, which is therefore a new one.
            return Err(changed_again());
        }
        change.before = Stamp::of(&descriptor)?;
        change.index = completed?;
        change.descriptor = Some(descriptor.into());
        Ok(())
    }
}
