//! [`Watched`]: which file on the disk each entry stands for, as of the last look at it.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::path::PathBuf;

use quorumlite_base::error::{Error, ErrorCode};

use super::costs::Costs;
use crate::events::Watch;
use crate::stat::Stat;
use crate::tree::{Id, Slot};

/// The length of [`Watched::created`].
const MAX_CREATED: usize = 64;

#[derive(Default)]
pub(super) struct Watched {
    stats: HashMap<Id, Stat>,
    /// The device, the inode and the ID of each entry in `stats`.
    inodes: BTreeSet<(u64, u64, Id)>,
    watches: HashMap<Id, Watch>,
    folders: HashMap<Watch, Id>,

    /// The names that are not replicated.
    pub(super) skipped: BTreeMap<Slot, Skipped>,
    /// The names that have got a file last.
    pub(super) created: VecDeque<Slot>,
    pub(super) costs: Costs,
    /// The device, the inode and the time of birth of each replicated database.
    databases: HashSet<(u64, u64, i64)>,
}

pub(super) struct Skipped {
    /// The path that its notice has.
    pub(super) path: PathBuf,
    /// The text of that notice, unless no commit can depend on the name.
    pub(super) refusal: Option<String>,
}

impl Watched {
    /// Why nothing may be acknowledged, if a skipped file is the reason.
    pub(super) fn refusal(&self) -> Option<Error> {
        let text = self.skipped.values().find_map(|skipped| skipped.refusal.as_deref())?;
        Some(Error::new(ErrorCode::ConfigFiles, text))
    }

    pub(super) fn stat(&self, id: Id) -> Option<&Stat> {
        self.stats.get(&id)
    }

    /// Returns the previous one.
    pub(super) fn set_stat(&mut self, id: Id, stat: Stat) -> Option<Stat> {
        let previous = self.stats.insert(id, stat);
        if let Some(previous) = previous {
            self.inodes.remove(&(previous.device, previous.inode, id));
        }
        self.inodes.insert((stat.device, stat.inode, id));
        previous
    }

    /// The entries that had the inode of `stat`.
    pub(super) fn with_inode(&self, stat: &Stat) -> Vec<Id> {
        let with_id = |id| (stat.device, stat.inode, id);
        self.inodes.range(with_id(Id::MIN)..=with_id(Id::MAX)).map(|(.., id)| *id).collect()
    }

    pub(super) fn watch(&self, id: Id) -> Option<Watch> {
        self.watches.get(&id).copied()
    }

    pub(super) fn folder(&self, watch: Watch) -> Option<Id> {
        self.folders.get(&watch).copied()
    }

    pub(super) fn set_watch(&mut self, id: Id, watch: Watch) {
        self.watches.insert(id, watch);
        self.folders.insert(watch, id);
    }

    pub(super) fn note_created(&mut self, slot: Slot) {
        if self.created.len() == MAX_CREATED {
            self.created.pop_front();
        }
        self.created.push_back(slot);
    }

    pub(super) fn note_database(&mut self, stat: &Stat) {
        // Without that time, a new file could not be told from a deleted database.
        if stat.born != 0 {
            self.databases.insert((stat.device, stat.inode, stat.born));
        }
    }

    /// Whether this file has been a replicated database, under any name.
    pub(super) fn was_database(&self, stat: &Stat) -> bool {
        self.databases.contains(&(stat.device, stat.inode, stat.born))
    }

    /// Forgets a deleted entry, and returns what it had.
    pub(super) fn remove(&mut self, id: Id) -> (Option<Stat>, Option<Watch>) {
        let stat = self.stats.remove(&id);
        if let Some(stat) = stat {
            self.inodes.remove(&(stat.device, stat.inode, id));
        }
        let watch = self.watches.remove(&id);
        if let Some(watch) = watch {
            self.folders.remove(&watch);
        }

        (stat, watch)
    }
}
