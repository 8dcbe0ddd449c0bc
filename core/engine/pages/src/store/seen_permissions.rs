//! [`SeenPermissions`]: the modes and owners that the entries had when the node last compared them.
//!
//! At a start, an entry may differ from the log because the cluster has changed it meanwhile, or
//! because the user has. Only this record tells the two apart. Without it, the log's version stays.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorumlite_base::sync::Mutex;

use crate::markers::{read_list, write_list};

/// Has the key, the identity and the rights of each entry.
const FILE: &str = "quorumlite.permissions";

/// An entry at one moment. The texts are only ever compared.
#[derive(Clone, PartialEq)]
pub(super) struct Seen {
    /// Tells the file from another one at its path.
    pub(super) identity: String,
    /// Its owner, group and mode.
    pub(super) rights: String,
}

pub(super) struct SeenPermissions {
    dir: PathBuf,
    state: Mutex<State>,
}

struct State {
    entries: BTreeMap<String, Seen>,
    is_saved: bool,
}

impl SeenPermissions {
    pub(super) fn load(dir: &Path) -> SeenPermissions {
        let items = read_list(&dir.join(FILE)).unwrap_or_default();
        let mut entries = BTreeMap::new();
        for [key, identity, rights] in items.as_chunks().0.iter().cloned() {
            entries.insert(key, Seen { identity, rights });
        }
        SeenPermissions {
            dir: dir.to_owned(),
            state: Mutex::new(State { entries, is_saved: true }),
        }
    }

    /// Whether the entry `key` is the same file `now`, but with other rights.
    pub(super) fn has_changed(&self, key: &str, now: Seen) -> bool {
        let state = self.state.lock();
        let earlier = state.entries.get(key);
        earlier.is_some_and(|seen| seen.identity == now.identity && seen.rights != now.rights)
    }

    pub(super) fn set(&self, key: &str, seen: Seen) {
        let mut state = self.state.lock();
        if state.entries.get(key) != Some(&seen) {
            state.entries.insert(key.to_owned(), seen);
            state.is_saved = false;
        }
    }

    pub(super) fn retain(&self, is_needed: impl Fn(&str) -> bool) {
        let mut state = self.state.lock();
        let count = state.entries.len();
        state.entries.retain(|key, _| is_needed(key));
        state.is_saved &= state.entries.len() == count;
    }

    /// After a failure, the next call tries again.
    pub(super) fn save(&self) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.is_saved, true) {
            return;
        }
        let mut items = Vec::new();
        for (key, seen) in &state.entries {
            items.extend([key, &seen.identity, &seen.rights].map(String::clone));
        }
        drop(state);
        if write_list(&self.dir, FILE, &items).is_err() {
            self.state.lock().is_saved = false;
        }
    }
}
