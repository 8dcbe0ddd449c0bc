//! Saves a database before a commit drops or replaces it, and tells the user how to undo that commit.
//!
//! A copy is a precaution, so a failure to make one never delays the log.

use std::path::{Path, PathBuf};

use quorumlite_base::error::Result;

use super::{FILES_TARGET, File, Store};
use crate::page::Pages;
use crate::proto::Change;

impl Store {
    /// Saves the database `name` from its moved or deleted file, if that is still open. The caller must
    /// hold its write lock.
    pub fn save_previous(&self, name: &str) {
        let state = self.state(name);
        let change = self.database(name).file.lock().change.clone();
        let Some(change) = change.filter(|_| self.lacks_copy(state.version)) else { return };
        let Some(previous) = change.previous_file() else { return };
        let write = |path: &Path| {
            previous.copy_to(path)?;
            if change.index < state.index {
                self.complete_copy(name, path)?;
            }
            Ok(())
        };
        self.check_saved(self.copies.write(name, state.version, state.shape().bytes(), write));
    }

    /// Saves the database `name`, whose `file` is at `version`. If it `is_dropped`, the file itself may
    /// become the copy.
    pub(super) fn save(&self, name: &str, file: &mut File, version: u64, is_dropped: bool) {
        let Some(writer) = file.writer.as_mut().filter(|_| self.lacks_copy(version)) else {
            return;
        };
        if is_dropped && writer.seal().unwrap_or(false) {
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
        let is_rename = !change.renamed_to.is_empty();
        if !self.keeps_copies || !is_rename && !change.discards_data() {
            return;
        }
        let name = &change.database;
        self.check_saved(self.copies.record(name, change.base_version).map(drop));
        if is_rename {
            let new_name = &change.renamed_to;
            tracing::warn!(target: FILES_TARGET, "the database {name:?} was renamed to {new_name:?}");
            return;
        }
        let verb = if change.result().exists() { "replaced" } else { "dropped" };
        let advice = match self.copies.find(change.base_version) {
            Some(copy) => format!("To undo that, run: {}", self.places.load_command(&copy, name)),
            None => "This machine has no copy of its last version: see the logs of the other \
                     machines, or restore a backup"
                .to_owned(),
        };
        tracing::warn!(target: FILES_TARGET, "the database {name:?} was {verb}. {advice}");
        self.expire_copies();
    }

    /// A copy stays for as long as the user has to choose between it and a new file.
    pub(super) fn expire_copies(&self) {
        self.copies.expire(|name| self.is_reused(name));
    }

    fn check_saved(&self, saved: Result<()>) {
        if let Err(error) = saved {
            self.stop_if_fatal(&error);
            tracing::warn!(%error, "a dropped or replaced database was not saved");
        }
    }
}
