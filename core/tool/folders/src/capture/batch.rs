//! [`Batch`]: turns some events into one commit of the files database.
//!
//! An entry whose name no longer has its file is first only detached, because the file may turn up
//! under another name. What is still detached at the end is deleted.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::mem::take;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use quorumlite_base::error::Result;

use super::deletions::Deleted;
use super::root::Root;
use super::trail::{Finding, Followed, Trail};
use super::upload::Upload;
use super::watched::Watched;
use crate::database::{Database, seconds};
use crate::directory::Directory;
use crate::directory::{lacks_resources, out_of_resources};
use crate::events::{Action, Event, Events};
use crate::index::key_of;
use crate::notices::Topic;
use crate::replica::Replica;
use crate::stat::{self, Stat};
use crate::tree::{Digest, Id, Slot, TOP};

/// The user is warned of a search for moved files after both this many passes and this much time. It
/// still continues: a batch that ended early could lack a file, or delete its only stored copy.
const QUIET_PASSES: usize = 10;
const QUIET_SEARCH_TIME: Duration = Duration::from_secs(1);
/// A file's times may be this much earlier than the wall clock at its change.
const TIME_RESOLUTION: i64 = seconds(2);
/// For each of this many bytes that were read in vain, the next batch begins a millisecond later, up
/// to [`MAX_PAUSE`]. A large log that never stops growing would otherwise occupy a core.
const BYTES_PER_PAUSE: u64 = 256 << 10;
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// What a batch is for.
#[derive(Default)]
pub(super) struct Work {
    pub(super) events: Vec<Event>,
    /// Examine all files, because the folders have no watches yet.
    pub(super) scans_all: bool,
    pub(super) checks_roots: bool,
    pub(super) retries_skipped: bool,
    /// The application has yet to start. If a file cannot be replicated, nothing is published, because
    /// another machine would then start without it.
    pub(super) is_first: bool,
}

/// What a batch has done.
pub(super) struct Summary {
    /// How long the next one should wait, unless a commit needs it.
    pub(super) pause: Duration,
    pub(super) deleted: Deleted,
    pub(super) stored_bytes: u64,
}

/// Which files must be read even if their size and times are those in the index: all that have
/// changed at this wall clock time or later.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Suspicion(pub(super) i64);

impl Suspicion {
    pub(super) const ALL: Suspicion = Suspicion(i64::MIN);
    pub(super) const NONE: Suspicion = Suspicion(i64::MAX);
}

pub(super) struct Batch<'a> {
    pub(super) replica: &'a mut Replica,
    pub(super) watched: &'a mut Watched,
    pub(super) events: &'a Events,
    pub(super) upload: Upload<'a>,
    database: &'a Database,
    roots: &'a [Root],

    /// The names that this pass has yet to examine.
    pub(super) pending: BTreeMap<Slot, Suspicion>,
    /// The names whose folders were not at their paths.
    pub(super) displaced: BTreeMap<Slot, Suspicion>,

    /// The files that this pass has read.
    pub(super) read: HashSet<Id>,
    pub(super) trail: Trail,
    /// The folder that was opened last.
    current: Option<(Id, Rc<Directory>)>,

    pub(super) changed: BTreeSet<Id>,
    /// Each with the path at which the user can restore it, unless it has become a database.
    pub(super) detached: BTreeMap<Id, Option<PathBuf>>,
    /// The folders whose own metadata may have changed.
    pub(super) touched: BTreeSet<Id>,
    /// For the index, once they are published.
    pub(super) records: Vec<(Stat, Digest)>,
    pub(super) unchanged_bytes: u64,
    pub(super) examined: usize,
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        replica: &'a mut Replica,
        database: &'a Database,
        watched: &'a mut Watched,
        events: &'a Events,
        roots: &'a [Root],
    ) -> Batch<'a> {
        Batch {
            upload: Upload::new(database, events, replica.sequence),
            replica,
            watched,
            events,
            database,
            roots,
            pending: BTreeMap::new(),
            displaced: BTreeMap::new(),

            read: HashSet::new(),
            trail: Trail::default(),
            current: None,
            changed: BTreeSet::new(),
            detached: BTreeMap::new(),
            touched: BTreeSet::new(),
            records: Vec::new(),
            unchanged_bytes: 0,
            examined: 0,
        }
    }

    /// After a failure, the tree may have changes that the database lacks.
    pub(super) fn run(mut self, work: Work) -> Result<Summary> {
        if work.scans_all {
            self.scan_roots(Suspicion::NONE)?;
        }
        if work.checks_roots {
            self.touched.extend(self.replica.tree.children(TOP).map(|root| root.id));
        }
        if work.retries_skipped {
            self.retry_skipped();
        }
        let own_count = work.events.len();
        let mut followed = Followed::after(&work.events);
        self.examine_events(&work.events)?;
        let search_began = Instant::now();
        for pass in 1.. {
            let events = self.follow_trail(own_count, &mut followed);
            let has_path = |(folder, _): &Slot| self.replica.tree.lineage(*folder).is_some();
            let may_find_displaced = self.displaced.keys().any(has_path);
            if events.is_empty() && !may_find_displaced {
                break;
            }
            if pass >= QUIET_PASSES && search_began.elapsed() > QUIET_SEARCH_TIME {
                self.report_moving_files();
            }
            self.events.check_running()?;
            self.pending.append(&mut self.displaced);
            self.read.clear();
            self.current = None;
            self.examine_events(&events)?;
        }
        self.update_touched_folders()?;
        // What was seen after a change of the volumes must not be published.
        self.events.count();
        self.events.check_running()?;
        self.forget_skipped_without_folder();
        match self.watched.refusal() {
            Some(refusal) if work.is_first => Err(refusal),
            _ => self.publish(),
        }
    }

    /// The events for the next pass, out of those after the batch's `own_count`.
    fn follow_trail(&mut self, own_count: usize, followed: &mut Followed) -> Vec<Event> {
        let mut trail = take(&mut self.trail);
        for id in self.detached.keys().flat_map(|top| self.replica.tree.subtree(*top)) {
            self.watched.watch(id).inspect(|watch| trail.note_missing(*watch));
        }
        let tree = &self.replica.tree;
        let mut detached = self.detached.keys().filter_map(|id| tree.get(*id));
        if detached.any(|entry| tree.child(entry.parent, &entry.name).is_none()) {
            trail.note_deletion();
        }
        let watches = trail.folders();
        if watches.is_empty() {
            return Vec::new();
        }
        for id in watches.into_iter().filter_map(|watch| self.watched.folder(watch)) {
            self.open_if_in_place(id).inspect(|directory| directory.await_name_changes());
        }
        trail.follow(&self.events.after(own_count), followed)
    }

    fn report_moving_files(&mut self) {
        let Some(root) = self.roots.first() else { return };
        self.watched.costs.record_moving(&root.folder.path, &self.replica.notices);
    }

    fn scan_roots(&mut self, suspicion: Suspicion) -> Result<()> {
        self.roots.iter().try_for_each(|root| self.scan_root(root, suspicion))
    }

    fn retry_skipped(&mut self) {
        let slots = self.watched.skipped.keys().cloned();
        self.pending.extend(slots.map(|slot| (slot, Suspicion::ALL)));
    }

    fn forget_skipped_without_folder(&mut self) {
        let Batch { watched, replica, .. } = self;
        watched.skipped.retain(|slot, skipped| {
            let has_folder = replica.tree.lineage(slot.0).is_some();
            if !has_folder {
                replica.notices.remove(Topic::Skipped, &skipped.path);
            }
            has_folder
        });
    }

    /// Makes one pass.
    fn examine_events(&mut self, events: &[Event]) -> Result<()> {
        let overflows = events.iter().filter_map(|event| match event.action {
            Action::Overflow(since) => Some(since),
            _ => None,
        });
        if let Some(since) = overflows.min() {
            self.scan_roots(Suspicion(since - TIME_RESOLUTION))?;
        }
        let mut written = BTreeSet::new();
        for event in events {
            let Some(folder) = self.watched.folder(event.watch) else { continue };
            let slot = (folder, event.name.clone());
            self.touched.insert(folder);
            match event.action {
                _ if event.name.is_empty() => continue,
                Action::Created => self.watched.note_created(slot.clone()),
                Action::Changed => _ = written.insert(slot.clone()),
                Action::MovedTo(_) => {
                    written.remove(&slot);
                    self.watched.note_created(slot.clone());
                }
                _ => _ = written.remove(&slot),
            }
            self.events.stop_ignoring(event.watch, Some(&event.name));
            self.trail.note_examined(event.watch, &event.name, Finding::default());
            self.pending.insert(slot, Suspicion::ALL);
        }
        self.examine_pending()?;

        // An open file keeps the name under which it was opened, also after `link` and `unlink`.
        if written.iter().any(|(folder, name)| self.replica.tree.child(*folder, name).is_none()) {
            let tree = &self.replica.tree;
            let created = self
                .watched
                .created
                .iter()
                .filter(|(folder, name)| tree.child(*folder, name).is_some());
            self.pending.extend(created.map(|slot| (slot.clone(), Suspicion::NONE)));
            self.examine_pending()?;
        }
        Ok(())
    }

    fn examine_pending(&mut self) -> Result<()> {
        while let Some((slot, suspicion)) = self.pending.pop_first() {
            if self.current.as_ref().is_none_or(|(current, _)| *current != slot.0) {
                match self.walk_to(slot.0)? {
                    Walk::Found(directory) => self.current = Some((slot.0, directory.into())),
                    Walk::Astray(parent, wrong) => {
                        self.examine(&parent, wrong.0, &wrong.1, Suspicion::ALL)?;
                        // A skipped folder is scanned once it can be read. The entry of an excluded
                        // one never changes, so waiting for it would not end.
                        let path = parent.path.join(&wrong.1);
                        let is_excluded = self.replica.selection.is_excluded(&path);
                        if !is_excluded && !self.watched.skipped.contains_key(&wrong) {
                            self.displaced.insert(slot, suspicion);
                        }
                        continue;
                    }
                    Walk::Detached => {
                        self.displaced.insert(slot, suspicion);
                        continue;
                    }
                }
            }
            if let Some((folder, parent)) = self.current.clone() {
                self.examine(&parent, folder, &slot.1, suspicion)?;
            }
        }
        Ok(())
    }

    pub(super) fn open_if_in_place(&self, id: Id) -> Option<Directory> {
        if let Ok(Walk::Found(directory)) = self.walk_to(id) { Some(directory) } else { None }
    }

    fn walk_to(&self, id: Id) -> Result<Walk> {
        let Some(lineage) = self.replica.tree.lineage(id) else { return Ok(Walk::Detached) };
        let root = self
            .roots
            .iter()
            .find(|root| lineage.first().is_some_and(|top| top.name == *root.folder.key));
        let Some(root) = root else { return Ok(Walk::Detached) };
        let mut directory = root.directory(self.events)?;
        for entry in &lineage[1..] {
            let known = self.watched.stat(entry.id);
            let next = match directory.folder(&entry.name) {
                Err(error) if lacks_resources(&error) => return Err(out_of_resources(error)),
                next => next.ok().flatten(),
            };
            match next.filter(|next| known.is_some_and(|known| known.is_same_file(&next.stat))) {
                Some(next) => directory = next,
                None => return Ok(Walk::Astray(directory, entry.slot())),
            }
        }
        Ok(Walk::Found(directory))
    }

    /// A folder's time changes with its names. This also finds a root that is gone, so it must come
    /// after the last deletion was seen.
    fn update_touched_folders(&mut self) -> Result<()> {
        for id in take(&mut self.touched) {
            if let Walk::Found(directory) = self.walk_to(id)? {
                self.update_metadata(id, directory.stat);
            }
        }
        Ok(())
    }

    fn publish(mut self) -> Result<Summary> {
        let stored_bytes = self.upload.staged_bytes;
        let tree = &self.replica.tree;
        let mut deletions = Vec::new();
        for (top, top_path) in &self.detached {
            let above = tree.last_path(*top);
            for id in tree.subtree(*top) {
                let below = tree.last_path(id);
                let below = below.strip_prefix(&above).unwrap_or(&below);
                deletions.push((
                    id,
                    top_path.as_ref().map(|path| path.iter().chain(below).collect::<PathBuf>()),
                ));
            }
        }
        if self.upload.has_staged() || !self.changed.is_empty() || !deletions.is_empty() {
            let now = stat::now();
            self.replica.sequence = self.upload.publish(|sequence| {
                for entry in self.changed.iter().filter_map(|id| tree.get(*id)) {
                    self.database.put(entry, sequence, now)?;
                }
                deletions.iter().try_for_each(|(id, path)| {
                    self.database.delete(*id, path.as_deref(), sequence, now)
                })
            })?;
        }

        for (stat, digest) in take(&mut self.records) {
            self.replica.index.record(&stat, digest);
        }
        let mut deleted = Deleted::default();
        for (id, path) in &deletions {
            self.replica.tree.remove(*id).inspect(|entry| deleted.add(entry, path.as_deref()));
            let (stat, watch) = self.watched.remove(*id);
            watch.inspect(|watch| self.events.unwatch(*watch));
            if let Some(stat) = stat.filter(|stat| self.watched.with_inode(stat).is_empty()) {
                self.replica.index.remove(key_of(&stat));
            }
        }
        let pause = Duration::from_millis(self.unchanged_bytes / BYTES_PER_PAUSE).min(MAX_PAUSE);
        Ok(Summary { pause, deleted, stored_bytes })
    }
}

/// Where following the path of a folder has ended.
enum Walk {
    Found(Directory),
    /// The slot in this folder has another file than the tree says.
    Astray(Directory, Slot),
    /// The folder has no path.
    Detached,
}
