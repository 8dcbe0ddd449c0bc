//! [`PageApplier`]: passes the entries with pages to the store, before the system database records
//! them.

use std::collections::{BTreeMap, HashMap};
use std::iter::once;
use std::path::Path;
use std::sync::Arc;

use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_log::Log;
use quorumlite_pages::Places;
use quorumlite_pages::proto::Change;
use quorumlite_pages::store::{self, LogIndexes, Store};
use quorumlite_system::proto::Commits;
use quorumlite_system::{Catalog, Entry, EntryKind, Writer};
use tokio::sync::{Notify, oneshot, watch};

use super::commit_index::CommitIndex;
use crate::codec;
use crate::integrity::startup_check::read_error;

/// Gets the changes of each entry of one database, before they reach its file. It must not block,
/// and is dropped once it returns false.
pub(crate) type Listener = Box<dyn Fn(u64, &[Change]) -> bool + Send>;

/// Clones share their state.
#[derive(Clone)]
pub struct PageApplier {
    pub(crate) store: Arc<Store>,
    pub index: Arc<CommitIndex>,
    /// Notified after this node has applied an entry for which another node may be waiting: any but
    /// those of its own [`CommitWatch`]es.
    pub awaited_elsewhere: Arc<Notify>,
    /// By the ID of the commits.
    waiting: Arc<Mutex<HashMap<u64, oneshot::Sender<u64>>>>,
    /// By database.
    listeners: Arc<Mutex<BTreeMap<String, Listener>>>,
    /// By database. See [`PageApplier::watch_database`].
    signals: Arc<Mutex<BTreeMap<String, watch::Sender<()>>>>,
}

/// Learns whether some commits are in the log. This makes it safe to send them again: the leader
/// refuses them if they have committed, and then this node sees them among the entries that it
/// applies.
pub struct CommitWatch {
    applier: PageApplier,
    id: u64,
    /// Gets the log index. It closes if a snapshot skips entries, among which the commits may be.
    pub applied: oneshot::Receiver<u64>,
}

impl PageApplier {
    /// Opens the store of the data directory `dir`.
    pub(crate) fn open(dir: &Path, writer: &Writer, log: &Log) -> Result<PageApplier> {
        let state = log.state();
        let log = log.clone();
        let [purged, logged] = [state.purged, state.last].map(|at| at.map_or(0, |at| at.index));
        let read_entry = move |index| {
            let record = log.read(index..index + 1, 0).map_err(|e| read_error(&e))?.pop();
            let record = record.filter(|record| record.index == index);
            codec::changes_of(&record.ok_or_else(|| codec::malformed("the log"))?.payload)
        };
        let places = Places::load(dir)?;
        let indexes = LogIndexes { purged, applied: writer.applied().index(), logged };
        let store = Store::open(places, writer.catalog()?, indexes, Box::new(read_entry))?.into();
        let index = Arc::new(CommitIndex::default());
        index.reset(indexes.applied);
        Ok(PageApplier {
            store,
            index,
            awaited_elsewhere: Arc::default(),
            waiting: Arc::default(),
            listeners: Arc::default(),
            signals: Arc::default(),
        })
    }

    /// See [`store::Wals::have_space`].
    pub(crate) fn has_space(&self, entries: &[Entry], is_low: bool) -> bool {
        let changes = commits(entries)
            .flat_map(|(index, commits)| commits.changes.iter().map(move |change| (index, change)));
        self.store.wals().have_space(changes, is_low)
    }

    /// Applies consecutive committed entries, and returns those that have pages.
    pub(crate) fn apply(&self, entries: &[Entry]) -> Vec<store::Entry> {
        self.index.record(entries);
        let mut changed = Vec::new();
        let mut listeners = self.listeners.lock();
        for (index, entry) in commits(entries).filter(|(_, entry)| !entry.changes.is_empty()) {
            let old_names =
                entry.changes.iter().filter_map(|change| change.renamed_from.as_deref());
            for changes in old_names.map(std::slice::from_ref).chain([&entry.changes[..]]) {
                let name = &changes[0].database;
                if listeners.get(name).is_some_and(|listener| !listener(index, changes)) {
                    listeners.remove(name);
                }
            }
            changed.push((index, entry.changes.clone()));
        }
        drop(listeners);
        self.store.apply(&changed, entries.last().map_or(0, |last| last.position.index));
        self.signal(changed.iter().flat_map(|(_, changes)| changes));
        changed
    }

    /// Wakes those who watch the databases of `changes`, which the store has.
    fn signal<'a>(&self, changes: impl Iterator<Item = &'a Change>) {
        let signals = self.signals.lock();
        for change in changes.flat_map(|change| once(change).chain(change.renamed_from.as_deref()))
        {
            if let Some(signal) = signals.get(&change.database) {
                signal.send_replace(());
            }
        }
    }

    /// Removes the watches of `entries`. The caller must send each its log index once that is
    /// applied.
    pub(crate) fn take_watches(&self, entries: &[Entry]) -> Vec<(oneshot::Sender<u64>, u64)> {
        let mut waiting = self.waiting.lock();
        commits(entries)
            .filter_map(|(index, entry)| Some((waiting.remove(&entry.id)?, index)))
            .collect()
    }

    /// Continues from the `catalog` of a snapshot at the log index `applied`.
    pub(crate) fn reset(&self, catalog: Catalog, applied: u64) {
        self.waiting.lock().clear();
        self.index.reset(applied.max(self.store.applied()));
        self.store.reset(catalog, applied);
        for signal in self.signals.lock().values() {
            signal.send_replace(());
        }
    }

    /// Signals that the log has given the store another state of `database`. Unlike the applied
    /// index, this does not change with the commits of other databases.
    pub fn watch_database(&self, database: &str) -> watch::Receiver<()> {
        let mut signals = self.signals.lock();
        if let Some(signal) = signals.get(database) {
            return signal.subscribe();
        }
        if signals.len().is_power_of_two() {
            signals.retain(|_, signal| !signal.is_closed());
        }
        signals.entry(database.to_owned()).or_default().subscribe()
    }

    /// Starts to watch for the entry with the commits `id`.
    pub fn watch(&self, id: u64) -> CommitWatch {
        let (sender, applied) = oneshot::channel();
        self.waiting.lock().insert(id, sender);
        CommitWatch { applier: self.clone(), id, applied }
    }

    /// Replaces the listener of `database`.
    pub fn listen(&self, database: &str, listener: Listener) {
        self.listeners.lock().insert(database.to_owned(), listener);
    }
}

impl Drop for CommitWatch {
    fn drop(&mut self) {
        self.applier.waiting.lock().remove(&self.id);
    }
}

fn commits(entries: &[Entry]) -> impl Iterator<Item = (u64, &Commits)> + Clone {
    entries.iter().filter_map(|entry| match &entry.kind {
        EntryKind::Commits(commits) => Some((entry.position.index, commits)),
        _ => None,
    })
}
