//! [`Undo`]: saves a database before a commit drops or replaces it, and tells the user how to undo
//! that commit.
//!
//! A copy is a precaution, so a failure to make one never delays the log.

mod copies;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::host::files;
use quorumlite_base::sync::Mutex;

pub use self::copies::copies_folder;
pub(super) use self::copies::{Copies, min_free, unix_time};
use super::FILES_TARGET;
use super::catalog::Catalog;
use super::disk::stamp_at;
use super::status::Status;
use crate::files::{Paths, has_own_wal, is_sqlite_file, remove};
use crate::markers::{self, Disputes};
use crate::page::Pages;
use crate::places::Places;
use crate::proto::Change;
use crate::writer::Writer;

/// A later line must not read like news, because its command may by then undo later commits too.
const RECENT_SECONDS: u64 = 10;
/// A copy of this size makes the older ones expire at once, if space is short.
const LARGE_BYTES: u64 = 1 << 20;

/// The copies of dropped and replaced databases, and the disputes about their names.
pub struct Undo {
    places: Arc<Places>,
    status: Arc<Status>,
    catalog: Arc<Catalog>,
    copies: Arc<Copies>,
    /// As in their file, which is written while this is locked.
    disputes: Mutex<Disputes>,
}

impl Undo {
    pub(super) fn open(
        places: &Arc<Places>,
        status: &Arc<Status>,
        catalog: &Arc<Catalog>,
        copies: &Arc<Copies>,
    ) -> Result<Undo> {
        Ok(Undo {
            places: places.clone(),
            status: status.clone(),
            catalog: catalog.clone(),
            copies: copies.clone(),
            disputes: Mutex::new(markers::disputes(places.dir())?),
        })
    }

    /// Deletes the copies, and keeps no more. That is for a device, whose token may have lost the
    /// database, and for the restore of a backup, which only repeats old drops.
    ///
    /// # Errors
    /// Disk errors.
    pub fn keep_no_copies(&self) -> Result<()> {
        self.copies.disable()
    }

    pub(super) fn keeps_copies(&self) -> bool {
        self.copies.is_enabled()
    }

    /// The copy from the last drop or replacement of `name`, if this machine has it.
    pub fn last_copy_of(&self, name: &str) -> Option<PathBuf> {
        self.copies.find(self.copies.last_version_of(name)?)
    }

    /// Whether a SQLite file has taken the name of a database that was just dropped.
    pub fn is_reused(&self, name: &str) -> bool {
        !self.catalog.state(name).exists()
            && self.places.has_place(name)
            && is_sqlite_file(&self.places.paths(name).database)
            && self.copies.last_version_of(name).is_some()
    }

    /// The disputes that this node knows of. One ends when its database exists again.
    pub fn disputes(&self) -> Disputes {
        let mut disputes = self.disputes.lock().clone();
        disputes.retain(|(name, _)| !self.catalog.state(name).exists());
        disputes
    }

    /// Changes the [disputes](Undo::disputes), durably.
    ///
    /// # Errors
    /// Disk errors.
    pub fn change_disputes(&self, change: impl FnOnce(&mut Disputes)) -> Result<()> {
        let mut disputes = self.disputes.lock();
        let before = disputes.clone();
        change(&mut disputes);
        if *disputes == before {
            return Ok(());
        }
        markers::set_disputes(self.places.dir(), &disputes)
    }

    /// The names of the databases that were recently dropped or replaced.
    pub(super) fn names(&self) -> BTreeSet<String> {
        self.copies.names()
    }

    /// Whether a database at `version` should be saved before it is dropped or replaced.
    pub(super) fn lacks_copy(&self, version: u64) -> bool {
        self.keeps_copies() && version != 0 && self.copies.find(version).is_none()
    }

    /// Saves the database `name`, whose `writer` is at `version`. If it `is_dropped`, the file
    /// itself may become the copy.
    pub(super) fn save(&self, name: &str, writer: &mut Writer, version: u64, is_dropped: bool) {
        if !self.lacks_copy(version) {
            return;
        }
        let path = self.places.paths(name).database;
        // Sealing would write into a file that another program has just overwritten.
        let is_untouched = writer.stamp() == stamp_at(&path);
        if is_dropped && is_untouched && writer.seal().unwrap_or(false) {
            let moved = self.copies.take(name, version, &path);
            if !self.lacks_copy(version) {
                self.report_failure(moved);
                return;
            }
        }
        self.save_with(name, version, writer.shape().bytes(), |copy| Ok(writer.copy_to(copy)?));
    }

    /// Lets `write` create and sync the copy of `name` at `version`, if there is room for its
    /// `bytes`.
    pub(super) fn save_with(
        &self,
        name: &str,
        version: u64,
        bytes: u64,
        write: impl FnOnce(&Path) -> Result<()>,
    ) {
        self.report_failure(self.copies.write(name, version, bytes, write));
    }

    /// Saves our WAL at `paths`, whose database file has gone somewhere unknown without the commits
    /// in it.
    pub(super) fn save_wal(&self, paths: &Paths) {
        if has_own_wal(paths)
            && let Ok(Some(wal)) = self.copies.retire(paths, &["-wal"])
        {
            _ = remove(&paths.beside("-shm"));
            tracing::warn!(
                target: FILES_TARGET,
                "{} was moved or deleted without its last commits. If you still have that file, \
                 copy {} beside it as FILE-wal within an hour, before anything writes to it",
                paths.database.display(),
                wal.display()
            );
        }
    }

    /// Logs the applied `change` if it drops, replaces or renames a database.
    pub(super) fn announce(&self, change: &Change) {
        let name = &change.database;
        // After a restart, the log repeats creations from before the drop that is disputed.
        if change.is_creation() && self.catalog.applied() > self.catalog.logged() {
            let ended = self.change_disputes(|all| all.retain(|(disputed, _)| disputed != name));
            self.report_failure(ended);
        }
        if !self.keeps_copies() {
            return;
        }
        let new_name = &change.renamed_to;
        if !new_name.is_empty() {
            self.report_failure(self.copies.note_rename(name));
            tracing::warn!(
                target: FILES_TARGET,
                "the database {name:?} was renamed to {new_name:?}"
            );
        } else if change.discards_data() {
            self.announce_discard(change);
        }
    }

    fn announce_discard(&self, change: &Change) {
        let name = &change.database;
        self.report_failure(self.copies.record(name, change.base_version).map(drop));
        let age = unix_time().as_secs().saturating_sub(change.sent_at);
        let when = if change.sent_at == 0 || age < RECENT_SECONDS {
            String::new()
        } else {
            format!(
                " {age} s ago, and this machine is only catching up. It may have newer data by now"
            )
        };
        let verb = if change.result().exists() { "replaced" } else { "dropped" };
        let copy = self.copies.find(change.base_version);
        let advice = match &copy {
            Some(copy) => format!("To undo that, run: {}", self.places.load_command(copy, name)),
            None => "If that was a mistake, restore a backup or another machine's copy: this \
                     machine has no copy of the earlier version"
                .to_owned(),
        };
        tracing::warn!(target: FILES_TARGET, "the database {name:?} was {verb}{when}. {advice}");
        // Small copies can wait for the next sync, since an application may drop thousands at once.
        if copy.is_some_and(|copy| files::len(&copy).is_ok_and(|bytes| bytes >= LARGE_BYTES)) {
            self.expire_copies();
        }
    }

    /// The last copy stays for as long as the user has to choose between it and a new file.
    pub(super) fn expire_copies(&self) {
        let disputes = self.disputes();
        self.copies.expire(|name, version| {
            let is_disputed = disputes.iter().any(|(disputed, _)| disputed == name);
            let must_choose = is_disputed || self.is_reused(name);
            must_choose && self.copies.last_version_of(name) == Some(version)
        });
    }

    fn report_failure(&self, saved: Result<()>) {
        if let Err(error) = saved {
            self.status.stop_if_fatal(&error);
            tracing::warn!(%error, "a dropped or replaced database was not saved");
        }
    }
}
