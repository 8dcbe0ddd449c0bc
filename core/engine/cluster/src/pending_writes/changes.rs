//! [`Changes`]: which tables the pending writes have changed for reads, and when. Live queries need
//! that besides the tables of commits.

use std::collections::{BTreeMap, BTreeSet};

/// Stands for all tables.
const ANY: &str = "";

/// Times are values of `Shared::outbox_version`.
#[derive(Default)]
pub(crate) struct Changes {
    /// The version at which this owner of the node has started.
    first_version: u64,
    version: u64,
    databases: BTreeMap<String, Tables>,
}

#[derive(Default)]
struct Tables {
    /// Those of the pending writes, and of earlier ones since there last was none.
    pending: BTreeSet<String>,
    /// The version of the last change to each.
    changed: BTreeMap<String, u64>,
    /// The version at which the last write was added.
    added: u64,
}

impl Changes {
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Says that nothing is known about the versions before `version`.
    pub(super) fn start_at(&mut self, version: u64) {
        self.first_version = version;
        self.version = version;
    }

    /// Notes a write that changes `tables` of `database`, or any if none is named.
    pub(super) fn add(&mut self, database: &str, tables: &[String], version: u64) {
        self.version = version;
        let known = self.databases.entry(database.to_owned()).or_default();
        known.added = version;
        for table in tables.iter().map(String::as_str).chain(tables.is_empty().then_some(ANY)) {
            known.pending.insert(table.to_owned());
            known.changed.insert(table.to_owned(), version);
        }
    }

    /// Notes that writes to `database` are no longer pending. The others may then have other
    /// results, if it still `has_pending` ones.
    pub(super) fn remove(&mut self, database: &str, has_pending: bool, version: u64) {
        self.version = version;
        let Some(known) = self.databases.get_mut(database) else { return };
        known.changed.extend(known.pending.iter().map(|table| (table.clone(), version)));
        if !has_pending {
            known.pending.clear();
        }
    }

    /// The tables of `database` that have changed after `version`. `None` stands for all.
    pub(crate) fn after(&self, database: &str, version: u64) -> Option<BTreeSet<String>> {
        if !(self.first_version..=self.version).contains(&version) {
            return None;
        }
        let changed = self.databases.get(database).into_iter().flat_map(|known| &known.changed);
        unless_any(changed.filter(|(_, at)| **at > version).map(|(table, _)| table))
    }

    /// Whether `database` has pending writes, all of which `version` had too.
    pub(super) fn has_seen_backlog(&self, database: &str, version: u64) -> bool {
        let is_seen = |known: &Tables| !known.pending.is_empty() && known.added <= version;
        (self.first_version..=self.version).contains(&version)
            && self.databases.get(database).is_some_and(is_seen)
    }

    /// The tables of `database` in which any commit may change what the pending writes do.
    pub(crate) fn pending(&self, database: &str) -> Option<BTreeSet<String>> {
        unless_any(self.databases.get(database).into_iter().flat_map(|known| &known.pending))
    }
}

fn unless_any<'a>(tables: impl Iterator<Item = &'a String>) -> Option<BTreeSet<String>> {
    tables.map(|table| (table != ANY).then(|| table.clone())).collect()
}
