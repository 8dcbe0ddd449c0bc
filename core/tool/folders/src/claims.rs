//! [`Claims`]: makes sure that the folders are this node's alone, before it changes them.
//!
//! A standby that shared a folder with the active machine would set that one's new files aside, which
//! would then be replicated as their deletion.

use std::collections::BTreeMap;

use quorumlite::tool::files::{FolderLock, Places, is_on_network};
use quorumlite_base::error::{Error, Result};

use crate::above;
use crate::directory::cannot;
use crate::index::Identities;
use crate::selection::{Folder, Selection};
use crate::stat::Stat;

const ADVICE: &str = "give each machine a folder of its own, on a local disk. If all machines \
                      should keep sharing this one, leave out its --files";

/// By the key of the folder.
#[derive(Default)]
pub(crate) struct Claims(BTreeMap<String, (Stat, FolderLock)>);

impl Claims {
    /// Creates the folders that are missing, and locks those that are not locked yet.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if one is shared, or its path leads elsewhere by now; disk errors.
    pub(crate) fn renew(&mut self, selection: &Selection) -> Result<()> {
        selection.folders.iter().try_for_each(|folder| self.claim(&selection.places, folder))
    }

    fn claim(&mut self, places: &Places, folder: &Folder) -> Result<()> {
        let path = &folder.path;
        let refusal =
            |reason: &str| Error::invalid(format!("--files {}: {reason}", folder.given.display()));
        if !folder.is_still_named() {
            return Err(refusal(&format!(
                "it no longer leads to {}, because a link has changed: restart `run`, or put the \
                 link back",
                path.display()
            )));
        }
        let directory = above::create_root(places, path)?;
        if self.0.get(&folder.key).is_some_and(|(locked, _)| locked.is_same_file(&directory.stat)) {
            return Ok(());
        }
        if is_on_network(path) {
            return Err(refusal(&format!("it is on a network file system: {ADVICE}")));
        }
        let readable = directory.open_for_reading().map_err(cannot("read", path))?;
        let lock = FolderLock::try_take(&readable.into(), path)?;
        let lock = lock
            .ok_or_else(|| refusal(&format!("another `run` replicates that folder: {ADVICE}")))?;
        self.0.insert(folder.key.clone(), (directory.stat, lock));
        Ok(())
    }

    pub(crate) fn identities(&self) -> Identities<'_> {
        self.0.iter().map(|(key, (stat, _))| (key.as_str(), (stat.inode, stat.born))).collect()
    }
}
