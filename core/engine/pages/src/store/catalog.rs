//! [`Catalog`]: all databases, with what the log says about them. It touches no file, and no method
//! blocks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use quorumlite_base::sync::Mutex;

use super::database::Database;
use super::history::LogLocation;
use super::status::Status;
use crate::names;
use crate::proto::{Change, State};

pub(super) struct Catalog {
    /// It includes names that were dropped or only asked for, until they are forgotten.
    databases: Mutex<BTreeMap<String, Arc<Database>>>,
    applied: AtomicU64,
    logged: u64,
}

impl Catalog {
    pub(super) fn new(applied: u64, logged: u64) -> Catalog {
        Catalog { databases: Mutex::default(), applied: AtomicU64::new(applied), logged }
    }

    /// The last log index that the histories include.
    pub(super) fn applied(&self) -> u64 {
        self.applied.load(SeqCst)
    }

    /// Says that the histories include the log up to `index`. The applied index never goes back.
    pub(super) fn set_applied(&self, index: u64) {
        self.applied.fetch_max(index, SeqCst);
    }

    /// The end of the log when the store was opened. A file may be anywhere up to there.
    pub(super) fn logged(&self) -> u64 {
        self.logged
    }

    /// The database `name`, which is added if it is not known.
    pub(super) fn database(&self, name: &str) -> Arc<Database> {
        let mut databases = self.databases.lock();
        if let Some(database) = databases.get(name) {
            return database.clone();
        }
        let database = Arc::new(Database::new(name));
        databases.insert(name.to_owned(), database.clone());
        database
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<Database>> {
        self.databases.lock().get(name).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<Database>> {
        self.databases.lock().values().cloned().collect()
    }

    pub(super) fn len(&self) -> usize {
        self.databases.lock().len()
    }

    pub(super) fn state(&self, name: &str) -> State {
        self.get(name).map(|database| database.state()).unwrap_or_default()
    }

    /// The name and the state of every database that exists.
    pub(super) fn states(&self) -> Vec<(String, State)> {
        existing_states(self.all())
    }

    /// As [`Catalog::states`], for the databases that match one of `patterns`.
    pub(super) fn select(&self, patterns: &[String]) -> Vec<(String, State)> {
        let mut selected = BTreeMap::new();
        let databases = self.databases.lock();
        for pattern in patterns {
            for (name, database) in names::select(&databases, pattern) {
                selected.insert(name.clone(), database.clone());
            }
        }
        drop(databases);
        existing_states(selected.into_values())
    }

    /// The name of the first database that exists and `is_wanted`.
    pub(super) fn find(&self, is_wanted: impl Fn(&str) -> bool) -> Option<String> {
        let mut all = self.all().into_iter();
        let found = all.find(|database| is_wanted(&database.name) && database.state().exists())?;
        Some(found.name.clone())
    }

    /// Adds an entry to the history of its database in one step, because a file's position cannot
    /// lie within an entry. Returns the databases that it changes.
    pub(super) fn record(
        &self,
        index: u64,
        changes: &[Change],
        status: &Status,
    ) -> Vec<Arc<Database>> {
        let Some(first) = changes.first() else { return Vec::new() };
        let database = self.database(&first.database);
        let mut history = database.history.lock();
        for (slot, change) in changes.iter().enumerate() {
            let replaces_database = history.record(LogLocation { index, slot }, change);
            if replaces_database {
                status.memory().next_epoch();
            }
        }
        drop(history);

        let mut changed = vec![database];
        for old_name in changes.iter().filter_map(|change| change.renamed_from.as_deref()) {
            changed.extend(self.record(index, std::slice::from_ref(old_name), status));
        }
        changed
    }

    /// Makes the names in `states` known.
    pub(super) fn add_all(&self, states: &BTreeMap<String, State>) {
        for name in states.keys() {
            self.database(name);
        }
    }

    /// Gives each known database its state in `states` without the commits that lead there, and
    /// returns those that this changes. The files are durable up to the log index `synced`.
    pub(super) fn skip_to(
        &self,
        states: &BTreeMap<String, State>,
        synced: u64,
    ) -> Vec<Arc<Database>> {
        let mut changed = Vec::new();
        for database in self.all() {
            let state = states.get(&database.name).copied().unwrap_or_default();
            if database.history.lock().skip_to(state, synced) {
                changed.push(database);
            }
        }
        changed
    }

    pub(super) fn has_unsynced_commits(&self) -> bool {
        self.all().iter().any(|database| !database.history.lock().unsynced.is_empty())
    }

    /// Forgets the databases that do not exist, and that nothing refers to.
    pub(super) fn forget_unused(&self) {
        self.databases.lock().retain(|_, database| is_needed(database));
    }
}

fn is_needed(database: &Arc<Database>) -> bool {
    // The catalog of a snapshot is installed only after its files have been fetched.
    let is_fetched = || database.file.try_lock().is_none_or(|file| file.seen.is_some());
    Arc::strong_count(database) > 1 || is_fetched() || !database.history.lock().is_empty()
}

fn existing_states(databases: impl IntoIterator<Item = Arc<Database>>) -> Vec<(String, State)> {
    let states = databases.into_iter().map(|database| (database.name.clone(), database.state()));
    states.filter(|(_, state)| state.exists()).collect()
}
