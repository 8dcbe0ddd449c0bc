//! Makes one name of the tree equal to what the disk has now.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;
use std::time::Instant;

use quorumlite_base::error::{Error, Result};

use super::batch::{Batch, Suspicion};
use super::root::{Root, lost};
use super::trail::Finding;
use super::watched::Skipped;
use crate::content::Content;
use crate::directory::{Directory, cannot, lacks_resources, out_of_resources};
use crate::events::Watch;
use crate::index::key_of;
use crate::notices::Topic;
use crate::replica::LOST_AND_FOUND;
use crate::selection::{JOURNAL_SUFFIXES, without_journal_suffix};
use crate::stat::Stat;
use crate::tree::{Entry, Id, Kind, MAX_DEPTH, TOP};

/// After this many names, a long scan reads the events and checks whether it should stop.
const NAMES_BETWEEN_CHECKS: usize = 256;

/// A name that is being examined.
#[derive(Clone, Copy)]
struct Name<'a> {
    parent: &'a Directory,
    folder: Id,
    name: &'a OsStr,
    path: &'a Path,
}

/// Why a name could not be examined.
enum Obstacle {
    /// It has another kind of file by now.
    Replaced,
    /// It is not where the tree says, and must be examined once the tree has caught up.
    Displaced,
    /// It is left as it is in the tree, so the other machines keep their version. Commits fail for
    /// this reason.
    Skipped(String),
    /// The whole batch fails.
    Failure(Error),
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Obstacle {
        Obstacle::Failure(error)
    }
}

impl From<io::Error> for Obstacle {
    fn from(error: io::Error) -> Obstacle {
        if lacks_resources(&error) {
            return Obstacle::Failure(out_of_resources(error));
        }
        Obstacle::Skipped(format!(
            "it cannot be read ({error}). Let the user of `run` read it, or --exclude it"
        ))
    }
}

impl Batch<'_> {
    /// Watches and examines all of `root`, which is added to the tree if it is new.
    pub(super) fn scan_root(&mut self, root: &Root, suspicion: Suspicion) -> Result<()> {
        let directory = root.directory(self.events)?;
        let id = match self.replica.root(&root.folder) {
            Some(entry) => entry.id,
            None => self.add_entry(TOP, root.folder.key.as_ref(), Kind::Folder),
        };
        let scanned = self.watch(&directory, true).and_then(|watch| {
            self.watched.set_watch(id, watch);
            self.update_metadata(id, directory.stat);
            self.scan(&directory, id, watch, suspicion)
        });
        scanned.map_err(|obstacle| match obstacle {
            Obstacle::Failure(error) => error,
            Obstacle::Replaced | Obstacle::Displaced => lost(&directory.path),
            Obstacle::Skipped(reason) => {
                cannot("replicate", &directory.path)(io::Error::other(reason))
            }
        })
    }

    /// If no watch is left, a new folder is skipped. One that `is_replicated` must not be, because the
    /// other machines may have a higher limit.
    fn watch(&self, directory: &Directory, is_replicated: bool) -> Result<Watch, Obstacle> {
        let reason = "the system allows no more folders to be watched. Raise \
                      fs.inotify.max_user_watches with sysctl";
        self.events.watch(directory).map_err(|error| match error.kind() {
            io::ErrorKind::StorageFull if is_replicated => {
                cannot("replicate", &directory.path)(io::Error::other(reason)).into()
            }
            io::ErrorKind::StorageFull => Obstacle::Skipped(reason.to_owned()),
            _ => error.into(),
        })
    }

    /// Examines all names of a folder. It must have its watch already, so that each change is in the
    /// listing or has an event.
    fn scan(
        &mut self,
        directory: &Directory,
        id: Id,
        watch: Watch,
        suspicion: Suspicion,
    ) -> Result<(), Obstacle> {
        self.events.stop_ignoring(watch, None);
        self.trail.note_listed(watch, self.events.count());
        let mut names = directory.list()?;
        let is_unlisted = |entry: &&Entry| names.binary_search(&entry.name).is_err();
        let unlisted: Vec<_> = self
            .replica
            .tree
            .children(id)
            .filter(is_unlisted)
            .map(|entry| entry.name.clone())
            .collect();
        names.extend(unlisted);
        for name in names {
            self.examine(directory, id, &name, suspicion)?;
        }
        Ok(())
    }

    pub(super) fn examine(
        &mut self,
        parent: &Directory,
        folder: Id,
        name: &OsStr,
        suspicion: Suspicion,
    ) -> Result<()> {
        self.examined += 1;
        if self.examined.is_multiple_of(NAMES_BETWEEN_CHECKS) {
            self.events.count();
            self.events.check_running()?;
        }
        let path = parent.path.join(name);
        let name = Name { parent, folder, name, path: &path };
        let slot = || (folder, name.name.to_owned());
        let skipped_before = if self.watched.skipped.is_empty() {
            None
        } else {
            self.watched.skipped.remove(&slot())
        };

        let mut skip_reason = None;
        match self.examine_name(name, suspicion, skipped_before.is_some()) {
            Ok(()) => {}
            Err(Obstacle::Replaced) => self.note_empty(name),
            Err(Obstacle::Displaced) => _ = self.displaced.insert(slot(), suspicion),
            Err(Obstacle::Skipped(reason)) => skip_reason = Some(reason),
            Err(Obstacle::Failure(error)) => return Err(error),
        }
        if let Some(before) =
            skipped_before.filter(|before| skip_reason.is_none() || before.path != path)
        {
            self.replica.notices.remove(Topic::Skipped, &before.path);
        }
        if let Some(reason) = skip_reason {
            self.skip(name, &reason);
        }
        Ok(())
    }

    fn skip(&mut self, name: Name, reason: &str) {
        let found = name.parent.stat_of(name.name).ok().flatten();
        let found_as = |kind| found.filter(|stat| stat.kind == Some(kind));
        // If the file was renamed, its stored version must not count as deleted.
        if let Some(id) = found_as(Kind::File).and_then(|stat| self.identify(name, &stat)) {
            self.place(name, id, Kind::File);
        }
        let belongs_to_volume = name.name == LOST_AND_FOUND && found_as(Kind::Folder).is_some();
        let is_stray = belongs_to_volume || self.replica.strays.contains(name.path);
        let path = name.path.to_owned();
        let text = format!("{} is not replicated, because {reason}", path.display());
        let text = if is_stray { text } else { format!("{text}. Nothing can commit until then") };
        if !belongs_to_volume {
            self.replica.notices.set(Topic::Skipped, &path, text.clone());
        }
        let skipped = Skipped { path, refusal: (!is_stray).then_some(text) };
        self.watched.skipped.insert((name.folder, name.name.to_owned()), skipped);
    }

    fn examine_name(
        &mut self,
        name: Name,
        suspicion: Suspicion,
        was_skipped: bool,
    ) -> Result<(), Obstacle> {
        let found = name.parent.stat_of(name.name)?;
        // An excluded entry stays, because the other machines may not exclude it.
        if self.replica.selection.is_excluded(name.path) {
            // A write through this name may also change a file that is not excluded.
            if found.is_some_and(|stat| stat.links == 1 || stat.kind == Some(Kind::Folder)) {
                self.ignore(name);
            }
            if found.is_none() && self.replica.tree.child(name.folder, name.name).is_some() {
                let text = format!(
                    "the cluster has {}, but this machine lacks it because of --exclude: give all \
                     machines the same options",
                    name.path.display()
                );
                self.replica.notices.set(Topic::Excluded, name.path, text);
            }
            return Ok(());
        }
        let Some((stat, kind)) = found.and_then(|stat| Some((stat, stat.kind?))) else {
            self.note_empty(name);
            return Ok(());
        };
        if kind == Kind::Folder {
            return self.examine_folder(name, suspicion, was_skipped);
        }
        // Even the cluster's own link may lead elsewhere after a move, or with other options.
        if kind == Kind::Link && !self.replica.is_database(name.path) {
            self.check_target(name)?;
        }
        if let Some(id) = self.unchanged_entry(name, &stat, suspicion) {
            self.update_metadata(id, stat);
            return Ok(());
        }
        if self.is_database(name)? {
            self.leave_to_node(name);
            return Ok(());
        }
        let limit = self.replica.selection.max_file_bytes;
        // A machine with a higher limit may have sent it.
        if kind == Kind::File && stat.size > limit && self.stored_size(name, &stat) <= limit {
            return Err(Obstacle::Skipped(format!(
                "it has more than {limit} bytes. Raise --max-file-bytes, or --exclude it"
            )));
        }
        // Its other name may be an excluded one, through which the application writes.
        if stat.links > 1 {
            self.events.stop_ignoring_all();
        }
        self.examine_content(name, kind)
    }

    /// The size of the cluster's version of the file `stat`, or of the one that it has replaced.
    fn stored_size(&self, name: Name, stat: &Stat) -> u64 {
        let tree = &self.replica.tree;
        let own = self.identify(name, stat).and_then(|id| tree.get(id));
        own.or_else(|| tree.child(name.folder, name.name)).map_or(0, |entry| entry.size)
    }

    /// Only a link is replicated, and not what the application writes through it.
    fn check_target(&self, name: Name) -> Result<(), Obstacle> {
        let target = name.parent.target_of(name.name)?.ok_or(Obstacle::Replaced)?;
        let uncovered = self.replica.selection.uncovered_target(name.path, &target);
        let Some(real) = uncovered.filter(|real| !self.replica.is_named_database(real)) else {
            return Ok(());
        };
        let folder = real.parent().filter(|_| real.is_file()).unwrap_or(&real).display();
        let real = real.display();
        Err(Obstacle::Skipped(format!(
            "it is a link to {real}, which is outside the folders. Add --files {folder} to replicate \
             that, or --exclude {real} to replicate only the link"
        )))
    }

    /// The entry at `name`, if it has the content of the file `stat`.
    fn unchanged_entry(&self, name: Name, stat: &Stat, suspicion: Suspicion) -> Option<Id> {
        let entry = self.replica.tree.child(name.folder, name.name)?;
        let is_same = self.watched.stat(entry.id).is_none_or(|known| known.is_same_file(stat));
        let is_recorded = stat.changed < suspicion.0
            && self.replica.index.current_digest(stat) == Some(entry.digest);
        let is_unchanged = is_recorded || self.read.contains(&entry.id);
        (is_same && stat.kind == Some(entry.kind) && is_unchanged).then_some(entry.id)
    }

    fn ignore(&self, name: Name) {
        if let Some(watch) = self.watched.watch(name.folder) {
            self.events.ignore(watch, name.name);
        }
    }

    /// Whether `name` is that of a replicated database or of its journal. The node learns of a rename
    /// only after a moment.
    fn is_database(&mut self, name: Name) -> io::Result<bool> {
        if self.replica.selection.database_at(name.path).is_none() {
            return Ok(false);
        }
        let file = name.parent.stat_of(without_journal_suffix(name.name))?;
        if self.replica.is_database(name.path) {
            file.inspect(|file| self.watched.note_database(file));
            return Ok(true);
        }
        Ok(file.is_some_and(|file| self.watched.was_database(&file)))
    }

    /// Handles a replicated database or its journal. Before it was adopted, it was an ordinary file.
    fn leave_to_node(&mut self, name: Name) {
        self.ignore(name);
        let database = without_journal_suffix(name.name);
        for suffix in [""].iter().chain(&JOURNAL_SUFFIXES) {
            let file = OsString::from_iter([database, suffix.as_ref()]);
            if let Some(id) = self.replica.tree.child(name.folder, &file).map(|entry| entry.id) {
                self.replica.tree.detach(id);
                self.detached.insert(id, None);
            }
        }
    }

    fn examine_content(&mut self, name: Name, kind: Kind) -> Result<(), Obstacle> {
        let began = Instant::now();
        let mut content = Content::open(name.parent, name.name, kind)?.ok_or(Obstacle::Replaced)?;
        let stat = content.stat;
        let known = self.identify(name, &stat);
        let id = known.unwrap_or_else(|| self.upload.next_number());
        let unchanged_bytes = self.upload.store(id, &mut content)??;
        let digest = content.digest()?;

        self.place(name, id, kind);
        self.edit(id, |entry| {
            entry.size = content.size;
            entry.digest = digest;
            entry.is_sqlite = content.is_sqlite;
        });
        self.read.insert(id);
        self.update_metadata(id, stat);
        self.records.push((stat, digest));
        self.unchanged_bytes += unchanged_bytes;
        self.watched.costs.record(
            name.path,
            unchanged_bytes,
            began.elapsed(),
            &self.replica.notices,
        );
        self.examine_other_names(id);
        Ok(())
    }

    /// The entry that stands for the file `stat`, which has `name` now.
    fn identify(&self, name: Name, stat: &Stat) -> Option<Id> {
        let tree = &self.replica.tree;
        let is_same = |entry: &&Entry| {
            stat.kind == Some(entry.kind)
                && self.watched.stat(entry.id).is_none_or(|known| known.is_same_file(stat))
        };
        if let Some(entry) = tree.child(name.folder, name.name).filter(is_same) {
            return Some(entry.id);
        }
        // Without a time of birth, only the modification time tells a renamed file from a new one.
        // A count of one link proves no rename, because `name` may have been deleted since it was opened.
        let is_renamed = |id: &Id| {
            let known = self.watched.stat(*id).filter(|known| known.is_same_file(stat));
            known.is_some_and(|known| stat.born != 0 || known.modified == stat.modified)
                && !self.is_in_place(*id, stat)
        };
        self.watched.with_inode(stat).into_iter().find(is_renamed)
    }

    /// Whether the name of the entry `id` leads to the file `stat`.
    fn is_in_place(&self, id: Id, stat: &Stat) -> bool {
        let entry = self.replica.tree.lineage(id).and_then(|mut lineage| lineage.pop());
        entry.is_some_and(|entry| self.has_name(entry.parent, &entry.name, stat))
    }

    /// Whether the path of `folder` and then `name` lead to the file `stat`.
    fn has_name(&self, folder: Id, name: &OsStr, stat: &Stat) -> bool {
        let find = || self.open_if_in_place(folder)?.stat_of(name).ok()?;
        find().is_some_and(|found| found.is_same_file(stat))
    }

    /// A write through one hard link has no event for the others.
    fn examine_other_names(&mut self, id: Id) {
        let Some(stat) = self.watched.stat(id).filter(|stat| stat.kind == Some(Kind::File)) else {
            return;
        };
        for other in self.watched.with_inode(stat) {
            if other != id
                && !self.read.contains(&other)
                && !self.detached.contains_key(&other)
                && let Some(entry) = self.replica.tree.get(other)
            {
                self.pending.insert(entry.slot(), Suspicion::ALL);
            }
        }
    }

    fn examine_folder(
        &mut self,
        name: Name,
        suspicion: Suspicion,
        was_skipped: bool,
    ) -> Result<(), Obstacle> {
        let directory = name.parent.folder(name.name)?.ok_or(Obstacle::Replaced)?;
        let lineage = self.replica.tree.lineage(name.folder).unwrap_or_default();
        if lineage.len() >= MAX_DEPTH {
            return Err(Obstacle::Skipped(format!(
                "it is {MAX_DEPTH} folders deep. Move it, or --exclude it"
            )));
        }
        let present = self
            .replica
            .tree
            .child(name.folder, name.name)
            .filter(|entry| entry.kind == Kind::Folder);
        let present = present.map(|entry| entry.id);
        let watch = self.watch(&directory, present.is_some())?;
        let known = self.watched.folder(watch);
        if let Some(id) = known.filter(|id| Some(*id) != present)
            && (lineage.iter().any(|above| above.id == id) || self.is_in_place(id, &directory.stat))
        {
            // It also looks like that if one of the folders has moved since it was opened.
            if !self.has_name(name.folder, name.name, &directory.stat) {
                return Err(Obstacle::Displaced);
            }
            return Err(Obstacle::Skipped(
                "the same folder is also at another path. --exclude one".to_owned(),
            ));
        }

        let unwatched = present.filter(|id| self.watched.watch(*id).is_none());
        let id = known.or(unwatched).unwrap_or_else(|| self.upload.next_number());
        let is_settled = known.is_some() && known == present;
        self.place(name, id, Kind::Folder);
        self.watched.set_watch(id, watch);
        self.update_metadata(id, directory.stat);

        // An event about a folder says nothing about its files. After a move, other ones are excluded.
        match suspicion {
            Suspicion::ALL if is_settled && !was_skipped => Ok(()),
            Suspicion::ALL => self.scan(&directory, id, watch, Suspicion::NONE),
            _ => self.scan(&directory, id, watch, suspicion),
        }
    }

    /// Gives the entry `id` the place `name`. It is added if it is new.
    fn place(&mut self, name: Name, id: Id, kind: Kind) {
        if self.replica.tree.child(name.folder, name.name).is_some_and(|entry| entry.id == id) {
            return;
        }
        if kind != Kind::Folder && !self.detached.contains_key(&id) {
            self.note_departure(id);
        }
        self.vacate(name, false);
        let moved = self.replica.tree.get(id).map(|entry| Entry {
            parent: name.folder,
            name: name.name.into(),
            ..entry.clone()
        });
        self.replica
            .tree
            .insert(moved.unwrap_or_else(|| Entry::new(id, name.folder, name.name, kind)));
        self.detached.remove(&id);
        self.changed.insert(id);
    }

    /// The entry `id` is about to leave a name that has not been found empty. Its new name may be only
    /// a short-lived hard link, so the batch must also find out where the old one has gone.
    fn note_departure(&mut self, id: Id) {
        let Some(slot) = self.replica.tree.get(id).map(Entry::slot) else { return };
        if let Some(watch) = self.watched.watch(slot.0) {
            self.trail.note_examined(watch, &slot.1, Finding { is_empty: false, had_entry: true });
        }
        // Its folder may have moved instead. Only the next pass is sure to open that by its path.
        if !self.pending.contains_key(&slot) {
            self.displaced.insert(slot, Suspicion::ALL);
        }
    }

    fn add_entry(&mut self, parent: Id, name: &OsStr, kind: Kind) -> Id {
        let id = self.upload.next_number();
        self.replica.tree.insert(Entry::new(id, parent, name, kind));
        self.changed.insert(id);
        id
    }

    fn note_empty(&mut self, name: Name) {
        self.vacate(name, true);
    }

    /// Detaches the entry at `name`, if there is one.
    fn vacate(&mut self, name: Name, stays_empty: bool) {
        let present = self.replica.tree.child(name.folder, name.name).map(|entry| entry.id);
        if let Some(watch) = self.watched.watch(name.folder) {
            let finding = Finding { is_empty: stays_empty, had_entry: present.is_some() };
            self.trail.note_examined(watch, name.name, finding);
        }
        let Some(id) = present else { return };
        self.detached.insert(id, Some(self.replica.tree.last_path(id)));
        self.replica.tree.detach(id);
        self.examine_other_names(id);
    }

    pub(super) fn update_metadata(&mut self, id: Id, stat: Stat) {
        let owner = self.replica.owners.name(&stat);
        self.edit(id, |entry| {
            entry.mode = stat.replicated_mode();
            entry.owner = owner;
            entry.modified = stat.modified;
        });
        let previous = self.watched.set_stat(id, stat);
        if let Some(key) =
            previous.map(|previous| key_of(&previous)).filter(|key| *key != key_of(&stat))
        {
            self.replica.index.remove(key);
        }
    }

    fn edit(&mut self, id: Id, edit: impl FnOnce(&mut Entry)) {
        if self.replica.tree.edit(id, edit) {
            self.changed.insert(id);
        }
    }
}
