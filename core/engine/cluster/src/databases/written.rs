//! [`WrittenTables`]: finds the tables that commits have written, for live queries.
//!
//! From the first question about a database, the apply thread notes the numbers of its written
//! pages. Each question maps those to tables. If nobody asks any more, the notes soon overflow and
//! all is dropped. Their chain of versions shows any gap, as after a snapshot.
//!
//! A question that waits is woken only by the commits of its own database.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_changes::TableMap;
use quorumlite_pages::proto::{Change, State};
use quorumlite_pages::store::Store;

use crate::replica::Replica;

/// The most page numbers that wait for a question. A change counts as at least [`CHANGE_COST`].
const MAX_NOTED: usize = 1 << 20;
const CHANGE_COST: usize = 64;
/// The number of steps for which the tables are remembered.
const HISTORY: usize = 64;

pub(super) struct WrittenTables {
    replica: Arc<Replica>,
    /// By database.
    trackers: Mutex<BTreeMap<String, Weak<Tracker>>>,
}

#[derive(Default)]
struct Tracker {
    notes: Mutex<Notes>,
    known: Arc<tokio::sync::Mutex<Known>>,
}

#[derive(Default)]
struct Notes {
    /// Oldest first.
    notes: VecDeque<Note>,
    cost: usize,
}

/// What one change has done.
struct Note {
    index: u64,
    base_version: u64,
    /// `None` for a chunk.
    state: Option<State>,
    pages: Vec<u32>,
}

#[derive(Default)]
struct Known {
    /// The state up to which the steps go. `None` before the first question.
    state: Option<State>,
    /// Which table owns each page at `state`. It is made at the first commit, which a reader may
    /// never see.
    map: Option<TableMap>,
    /// The steps cover all commits after this log index.
    since: u64,
    /// The index of the last commit of each step, and the tables that the step has written.
    steps: VecDeque<(u64, BTreeSet<String>)>,
}

impl WrittenTables {
    pub(super) fn new(replica: &Arc<Replica>) -> WrittenTables {
        WrittenTables { replica: replica.clone(), trackers: Mutex::default() }
    }

    /// See [`Databases::written_tables`](super::Databases::written_tables).
    pub(super) async fn find(
        &self,
        name: &str,
        after: Option<u64>,
        wait: bool,
    ) -> Result<(u64, Option<BTreeSet<String>>)> {
        let store = self.replica.store();
        let mut changes = self.replica.consensus.apply.applied();
        let mut own_changes = self.replica.consensus.pages.watch_database(name);
        loop {
            let tracker = self.tracker(name);
            own_changes.mark_unchanged();
            let applied = *changes.borrow_and_update();
            let mut known = tracker.known.clone().lock_owned().await;
            let state = store.state(name);
            match known.state {
                None => known.restart(state, applied),
                // The file is ahead of the log after a restart or a transfer.
                Some(own) if own == state || own.index > store.applied() => {}
                Some(_) => {
                    let store = store.clone();
                    let name = name.to_owned();
                    let advance = move || known.advance(&store, &name, &tracker).map(|()| known);
                    known = blocking(advance).await?;
                }
            }
            let steps = known.steps.iter().filter(|(index, _)| Some(*index) > after);
            let tables = steps.flat_map(|(_, tables)| tables.iter().cloned());
            let tables = (after >= Some(known.since)).then(|| tables.collect::<BTreeSet<_>>());
            if !wait || tables.as_ref().is_none_or(|tables| !tables.is_empty()) {
                let last = known.state.unwrap_or_default().index;
                // The store has a state just before its file.
                let index = applied.max(last).max(known.since);
                drop(known);
                if index <= store.applied() {
                    let is_written = |_: &u64| store.memory().applied() >= index;
                    changes.wait_for(is_written).await.map_err(|_| Error::closed())?;
                }
                return Ok((index, tables));
            }
            // While the file and the log differ, any entry may be the one that ends that.
            let is_current = known.state == Some(state);
            drop(known);
            let changed =
                if is_current { own_changes.changed().await } else { changes.changed().await };
            changed.map_err(|_| Error::closed())?;
        }
    }

    fn tracker(&self, name: &str) -> Arc<Tracker> {
        let mut all = self.trackers.lock();
        all.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let tracker = Arc::<Tracker>::default();
            all.retain(|_, tracker| tracker.strong_count() > 0);
            all.insert(name.to_owned(), Arc::downgrade(&tracker));
            let listener = tracker.clone();
            let listener = move |index, changes: &[Change]| listener.note(index, changes);
            self.replica.consensus.pages.listen(name, Box::new(listener));
            tracker
        })
    }
}

impl Tracker {
    /// Returns false if the notes have overflowed.
    fn note(&self, index: u64, changes: &[Change]) -> bool {
        let Notes { notes, cost } = &mut *self.notes.lock();
        for change in changes {
            let mut pages: Vec<_> = change.ranges().map(|(number, ..)| number).collect();
            pages.dedup();
            *cost += CHANGE_COST + pages.len();
            let state = change.state.filter(|_| !change.is_chunk);
            notes.push_back(Note { index, base_version: change.base_version, state, pages });
        }
        *cost <= MAX_NOTED
    }

    /// Removes the notes up to the state `to`, and returns the pages that may differ from those of
    /// `from`.
    fn take(&self, from: State, to: State) -> Option<BTreeSet<u32>> {
        let Notes { notes, cost } = &mut *self.notes.lock();
        let mut pages = BTreeSet::new();
        let mut reached = Some(from);
        for note in notes.drain(..notes.partition_point(|note| note.index <= to.index)) {
            *cost -= CHANGE_COST + note.pages.len();
            let Some(base) = reached.filter(|_| note.index > from.index) else { continue };
            let next = note.state.unwrap_or(base);
            let is_next = note.base_version == base.version && next.id == base.id;
            reached = is_next.then_some(next);
            pages.extend(note.pages.into_iter().chain(next.page_count + 1..=base.page_count));
        }
        reached.filter(|reached| reached.version == to.version).map(|_| pages)
    }
}

impl Known {
    /// Forgets all that came before `state`, which the database has at the log index `applied`.
    fn restart(&mut self, state: State, applied: u64) {
        self.since = if state.exists() { state.index } else { applied };
        self.state = Some(state);
        self.steps.clear();
    }

    /// Takes a step to the state of the file. Blocks.
    fn advance(&mut self, store: &Store, name: &str, tracker: &Tracker) -> Result<()> {
        let from = self.state.unwrap_or_default();
        let Some((mut pages, to)) = store.snapshot(name)? else {
            self.map = None;
            self.restart(State::default(), store.applied());
            return Ok(());
        };
        if to.version == from.version {
            self.state = Some(to);
            return Ok(());
        }
        let written = tracker.take(from, to).zip(self.map.as_mut());
        match written.map(|(written, map)| map.update(&mut pages, &written)) {
            Some(Ok(written)) if !written.schema && !written.header => {
                self.state = Some(to);
                self.steps.push_back((to.index, written.tables));
                if self.steps.len() > HISTORY {
                    self.since = self.steps.pop_front().map_or(0, |(index, _)| index);
                }
                return Ok(());
            }
            Some(Ok(_)) => {}
            // A query reports any damage itself.
            _ => self.map = TableMap::scan(&mut pages).ok(),
        }
        self.restart(to, to.index);
        Ok(())
    }
}
