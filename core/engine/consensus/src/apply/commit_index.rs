//! [`CommitIndex`]: which entries of the log change which database.
//!
//! A device follows only its own databases. This lets a member find their entries, and wait for the
//! next one, without any work for the commits of other databases. It is kept in memory.

use std::collections::{BTreeMap, VecDeque};

use quorumlite_base::sync::Mutex;
use quorumlite_pages::names;
use quorumlite_system::{Entry, EntryKind};
use tokio::sync::watch;

/// After this many commits, each database forgets the older half of its entries.
const SWEEP_COMMITS: usize = 1 << 17;

#[derive(Default)]
pub struct CommitIndex(Mutex<State>);

#[derive(Default)]
struct State {
    /// Every device that is before this log index needs a new view: the entries up to it are
    /// unknown, or one of them concerns the whole cluster.
    floor: u64,
    databases: BTreeMap<String, Entries>,
    commits: usize,
    /// By the prefix of a pattern.
    waiters: BTreeMap<String, watch::Sender<()>>,
}

#[derive(Default)]
struct Entries {
    /// As [`State::floor`], for the devices of one database.
    floor: u64,
    /// The later entries, in order.
    indexes: VecDeque<u64>,
}

impl CommitIndex {
    /// Starts again after the log index `applied`.
    pub(super) fn reset(&self, applied: u64) {
        self.0.lock().reset(applied);
    }

    /// Adds the next committed entries.
    pub(super) fn record(&self, entries: &[Entry]) {
        let mut state = self.0.lock();
        for Entry { position, kind } in entries {
            match kind {
                EntryKind::Commits(commits) => {
                    if let Some(last) = commits.changes.last().filter(|change| !change.is_chunk) {
                        let needs_view = last.chunks > 0 || last.renamed_from.is_some();
                        for change in last.with_old_name() {
                            state.add(&change.database, position.index, needs_view);
                        }
                    }
                }
                EntryKind::Blank | EntryKind::Command(_) => {}
                _ => state.reset(position.index),
            }
        }
    }

    /// A log index that includes every change of the databases that `patterns` select.
    pub(crate) fn last(&self, patterns: &[String]) -> u64 {
        let state = self.0.lock();
        let last = |entries: &Entries| *entries.indexes.back().unwrap_or(&entries.floor);
        state.select(patterns).map(last).fold(state.floor, u64::max)
    }

    /// The entries after the log index `after` that change those databases, unless some are
    /// unknown.
    pub(crate) fn after(&self, patterns: &[String], after: u64) -> Option<Vec<u64>> {
        let state = self.0.lock();
        let mut all = Vec::new();
        for Entries { floor, indexes } in state.select(patterns) {
            (after >= *floor).then_some(())?;
            all.extend(indexes.range(indexes.partition_point(|index| *index <= after)..));
        }
        all.sort_unstable();
        all.dedup();
        (after >= state.floor).then_some(all)
    }

    /// Channels that signal when [`CommitIndex::last`] may have changed.
    pub fn subscribe(&self, patterns: &[String]) -> Vec<watch::Receiver<()>> {
        let waiters = &mut self.0.lock().waiters;
        let subscribe = |pattern: &String| {
            waiters.entry(names::prefix(pattern).to_owned()).or_default().subscribe()
        };
        patterns.iter().map(subscribe).collect()
    }
}

impl State {
    fn reset(&mut self, index: u64) {
        self.floor = self.floor.max(index);
        self.databases.clear();
        for waiter in self.waiters.values() {
            waiter.send_replace(());
        }
    }

    /// A device `needs_view` for a large commit, because it has no log in which chunks could wait,
    /// and for a rename, of whose two names it may know only one.
    fn add(&mut self, name: &str, index: u64, needs_view: bool) {
        let entries = self.databases.entry(name.to_owned()).or_default();
        // An entry comes again after the disk was full.
        let is_repeated = entries.indexes.back() >= Some(&index);
        if needs_view {
            *entries = Entries { floor: index, indexes: VecDeque::new() };
        } else if !is_repeated {
            entries.indexes.push_back(index);
        }
        let prefixes = (0..=name.len()).filter_map(|length| name.get(..length));
        for waiter in prefixes.filter_map(|prefix| self.waiters.get(prefix)) {
            waiter.send_replace(());
        }

        self.commits += 1;
        if self.commits.is_multiple_of(SWEEP_COMMITS) {
            self.waiters.retain(|_, waiter| !waiter.is_closed());
            for Entries { floor, indexes } in self.databases.values_mut() {
                *floor = indexes.drain(..indexes.len() / 2).next_back().unwrap_or(*floor);
                indexes.shrink_to_fit();
            }
        }
    }

    fn select<'a>(&'a self, patterns: &'a [String]) -> impl Iterator<Item = &'a Entries> {
        patterns
            .iter()
            .flat_map(|pattern| names::select(&self.databases, pattern))
            .map(|(_, entries)| entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_database_forgets_its_old_entries_and_a_quiet_one_does_not() {
        let index = CommitIndex::default();
        let [busy, quiet] = ["busy", "quiet"].map(|name| [name.into()]);
        let end = SWEEP_COMMITS as u64 + 1;
        let changed = index.subscribe(&quiet).remove(0);
        index.0.lock().add("quiet", 1, false);
        assert!(changed.has_changed().unwrap());
        let changed = index.subscribe(&quiet).remove(0);
        for at in 2..=end {
            index.0.lock().add("busy", at, false);
        }

        assert!(!changed.has_changed().unwrap());
        assert_eq!((index.last(&quiet), index.after(&quiet, 0)), (1, Some(vec![1])));
        assert_eq!((index.after(&busy, 1), index.after(&busy, end - 1)), (None, Some(vec![end])));
    }
}
