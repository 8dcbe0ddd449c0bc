//! Saves a database before a commit drops or replaces it, and tells the user how to undo that commit.
//!
//! A copy is a precaution, so a failure to make one never delays the log.

use std::path::{Path, PathBuf};

use quorumlite_base::error::Result;
use quorumlite_base::host::files;

use super::copies::unix_time;
use super::external::ExternalChange;
use super::replay::stamp_at;
use super::{FILES_TARGET, File, Store};
use crate::files::{has_own_wal, remove};
use crate::markers::{self, Disputes};
use crate::page::Pages;
use crate::proto::Change;

/// A later line must not read like news, because its command may by then undo later commits too.
const RECENT_SECONDS: u64 = 10;
const LARGE_BYTES: u64 = 1 << 20;

impl Store {
    /// Saves the database `name` from its moved or deleted file, if that is still open. The caller must
    /// hold its write lock.
    pub fn save_previous(&self, name: &str) {
        let state = self.state(name);
        let change = self.database(name).file.lock().change.clone();
        let Some(change) = change.filter(|_| self.lacks_copy(state.version)) else { return };
        let Some(previous) = &change.descriptor else { return self.save_wal(name, &change) };
        if !previous.is_deleted() {
            self.written.add_moved(previous);
        }
        let write = |path: &Path| {
            previous.copy_to(path)?;
            if change.index < state.index || change.previous_file().is_none() {
                self.complete_copy(name, path)?;
            }
            Ok(())
        };
        self.check_saved(self.copies.write(name, state.version, state.shape().bytes(), write));
    }

    /// Our file may have been moved to somewhere unknown before it had the commits in its WAL.
    fn save_wal(&self, name: &str, change: &ExternalChange) {
        let paths = self.places.paths(name);
        let is_gone = !paths.database.exists() || change.has_other_file(&paths.database);
        if is_gone
            && has_own_wal(&paths)
            && let Ok(Some(wal)) = self.copies.retire(&paths, &["-wal"])
        {
            _ = remove(&paths.beside("-shm"));
            tracing::warn!(
                target: FILES_TARGET,
                "{} was moved or deleted without its last commits. If you still have that file, copy {} \
                 beside it as FILE-wal within an hour, before anything writes to it",
                paths.database.display(),
                wal.display()
            );
        }
    }

    /// Saves the database `name`, whose `file` is at `version`. If it `is_dropped`, the file itself may
    /// become the copy.
    pub(super) fn save(&self, name: &str, file: &mut File, version: u64, is_dropped: bool) {
        let Some(writer) = file.writer.as_mut().filter(|_| self.lacks_copy(version)) else {
            return;
        };
        // Sealing would write into a file that another program has just overwritten.
        let is_untouched = writer.stamp() == stamp_at(&self.places.paths(name).database);
        if is_dropped && is_untouched && writer.seal().unwrap_or(false) {
            let moved = self.copies.take(name, version, &self.places.paths(name).database);
            if !self.lacks_copy(version) {
                return self.check_saved(moved);
            }
        }
        let write = |path: &Path| Ok(writer.copy_to(path)?);
        self.check_saved(self.copies.write(name, version, writer.shape().bytes(), write));
    }

    /// The copy from the last drop or replacement of `name`, if this machine has it.
    pub fn last_copy_of(&self, name: &str) -> Option<PathBuf> {
        self.copies.find(self.copies.last_version_of(name)?)
    }

    /// Whether a database at `version` should be saved before it is dropped or replaced.
    pub(super) fn lacks_copy(&self, version: u64) -> bool {
        self.keeps_copies && version != 0 && self.copies.find(version).is_none()
    }

    /// Logs the applied `change` if it drops, replaces or renames a database.
    pub(super) fn announce(&self, change: &Change) {
        // After a restart, the log repeats creations from before the drop that is disputed.
        if change.is_creation() && self.applied() > self.logged {
            self.check_saved(
                self.change_disputes(|all| all.retain(|(name, _)| *name != change.database)),
            );
        }
        let is_rename = !change.renamed_to.is_empty();
        if !self.keeps_copies || !is_rename && !change.discards_data() {
            return;
        }
        let name = &change.database;
        if is_rename {
            self.check_saved(self.copies.note_rename(name));
            let new_name = &change.renamed_to;
            tracing::warn!(target: FILES_TARGET, "the database {name:?} was renamed to {new_name:?}");
            return;
        }
        self.check_saved(self.copies.record(name, change.base_version).map(drop));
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
            None => {
                "This machine has no copy of its last version: use a backup, or in a cluster another machine's copy"
                    .to_owned()
            }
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
            (is_disputed || self.is_reused(name))
                && self.copies.last_version_of(name) == Some(version)
        });
    }

    /// The disputes that this node knows of. One ends when its database exists again.
    pub fn disputes(&self) -> Disputes {
        let mut disputes = self.disputes.lock().clone();
        disputes.retain(|(name, _)| !self.state(name).exists());
        disputes
    }

    /// Changes the [disputes](Store::disputes), durably.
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

    fn check_saved(&self, saved: Result<()>) {
        if let Err(error) = saved {
            self.stop_if_fatal(&error);
            tracing::warn!(%error, "a dropped or replaced database was not saved");
        }
    }
}
