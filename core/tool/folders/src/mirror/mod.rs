//! [`Mirror`]: makes the folders equal to the database, on a standby and before the application
//! starts.
//!
//! It first clears the names that have something else than the tree says (`clear`), and then creates
//! what is missing. Only a version that the cluster has had is ever deleted or overwritten. Anything
//! else is set aside (`kept`).
//!
//! A folder is never renamed or deleted as a whole, because the node may have databases in it. Its
//! files are **held** under temporary names instead, and then take the place of any missing file with
//! the same content.

mod clear;
mod kept;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::OsString;
use std::path::Path;
use std::rc::Rc;

use quorumlite_base::error::Result;
use quorumlite_base::host::accounts;
use rustix::fs::OFlags;

use self::kept::Kept;
use crate::database::{Database, State};
use crate::directory::{Directory, cannot};
use crate::index::{Key, key_of};
use crate::replica::Replica;
use crate::selection::without_journal_suffix;
use crate::stat::Stat;
use crate::tree::{Digest, Entry, Id, Kind, MAX_DEPTH, Slot, TOP};
use crate::writer::{Writer, set_mode};

/// The permissions that we need on a folder.
const OWNER_ACCESS: u32 = 0o700;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    /// Some files are [deferred](Mirror::is_deferred).
    Standby,
    /// The application starts next.
    Activation,
    /// The same, but all that is on the disk stays as it is.
    FillGaps,
}

pub(crate) struct Mirror<'a> {
    replica: &'a mut Replica,
    database: &'a Database,
    purpose: Purpose,
    /// Fails if the work is no longer wanted.
    check_running: &'a dyn Fn() -> Result<()>,
    /// The digest that each changed entry had at `earlier_sequence`.
    earlier_digests: HashMap<Id, Digest>,
    earlier_sequence: i64,

    /// The root that is being worked on.
    root: Option<Rc<Directory>>,
    missing: BTreeSet<Id>,
    /// The folders that need their metadata again.
    touched: BTreeSet<Id>,
    /// Those of them that were missing.
    created: HashSet<Id>,
    held: HashMap<Digest, Vec<Held>>,
    /// The files that were found or put in their places.
    present: HashSet<Key>,
    /// How many files of replicated databases were found.
    database_files: usize,
    kept: Kept,
}

/// A file of ours that has left its place.
struct Held {
    root: Rc<Directory>,
    name: OsString,
    stat: Stat,
}

impl Drop for Held {
    fn drop(&mut self) {
        _ = self.root.remove_file(&self.name);
    }
}

impl<'a> Mirror<'a> {
    /// `database` must have an open transaction.
    pub(crate) fn new(
        replica: &'a mut Replica,
        database: &'a Database,
        purpose: Purpose,
        check_running: &'a dyn Fn() -> Result<()>,
    ) -> Mirror<'a> {
        Mirror {
            replica,
            database,
            purpose,
            check_running,
            earlier_digests: HashMap::new(),
            earlier_sequence: 0,
            root: None,
            missing: BTreeSet::new(),
            touched: BTreeSet::new(),
            created: HashSet::new(),
            held: HashMap::new(),
            present: HashSet::new(),
            database_files: 0,
            kept: Kept::default(),
        }
    }

    /// Brings the tree to `state`, and the changed files with it. If it `scans`, it then compares all
    /// files. After a failure, the tree must be unloaded.
    pub(crate) fn run(mut self, state: State, mut scans: bool) -> Result<()> {
        let sequence = self.replica.sequence;
        if (state.purged + 1..=state.sequence).contains(&sequence) {
            scans |= self.clear_changed_names(state)?;
            self.create_missing()?;
        } else {
            self.replica.load(self.database, state)?;
            scans = true;
        }
        if scans {
            let roots: Vec<_> = self.replica.tree.children(TOP).map(|root| root.id).collect();
            for id in roots {
                if let Some(root) = self.open(id)? {
                    self.clear_folder(&root, Some(id), 1)?;
                }
            }
            self.create_missing()?;
            self.replica.index.retain(&self.present);
        }
        self.held.clear();
        self.restore_folder_metadata()?;
        self.replica.index.save();
        Ok(())
    }

    /// Applies the changes of the database to the tree, and clears the names that they concern.
    /// Returns whether a root has come or gone.
    fn clear_changed_names(&mut self, state: State) -> Result<bool> {
        let mut changes = Vec::new();
        self.database.changes(self.replica.sequence, |entry, is_deleted| {
            changes.push((entry, is_deleted))
        })?;
        self.earlier_sequence = self.replica.sequence;
        self.replica.sequence = state.sequence;

        let mut slots = BTreeSet::<Slot>::new();
        let tree = &mut self.replica.tree;
        for (entry, is_deleted) in changes {
            let old = tree.get(entry.id);
            let has_stayed = !is_deleted && old.is_some_and(|old| old.slot() == entry.slot());
            if has_stayed && entry.kind == Kind::Folder {
                self.touched.insert(entry.id);
            } else {
                slots.extend(old.map(Entry::slot));
                slots.extend((!is_deleted).then(|| entry.slot()));
            }
            self.earlier_digests.extend(old.map(|old| (old.id, old.digest)));
            if is_deleted {
                tree.remove(entry.id);
            } else {
                tree.insert(entry);
            }
        }

        let mut has_other_roots = false;
        let mut parent: Option<(Id, Option<Directory>)> = None;
        for (folder, name) in slots {
            if folder == TOP {
                has_other_roots = true;
                continue;
            }
            if parent.as_ref().is_none_or(|(id, _)| *id != folder) {
                parent = Some((folder, self.open(folder)?));
            }
            // A folder that is not there yet gets all of its files when it is created.
            if let Some((_, Some(directory))) = &parent {
                let depth = self.replica.tree.last_names(folder).len();
                self.clear(directory, Some(folder), &name, depth)?;
            }
        }
        Ok(has_other_roots)
    }

    /// Opens the folder `id` for changes. Returns `None` if it is not on the disk, is excluded, or is
    /// in a root that this machine does not have.
    fn open(&mut self, id: Id) -> Result<Option<Directory>> {
        let Some(lineage) = self.replica.tree.lineage(id) else { return Ok(None) };
        let folder = lineage.first().and_then(|top| self.replica.selection.folder(&top.name));
        let Some(folder) = folder else { return Ok(None) };
        let open_root = || Directory::create(&folder.path).map_err(cannot("create", &folder.path));
        if self.root.as_ref().is_none_or(|root| root.path != folder.path) {
            self.root = Some(open_root()?.into());
        }
        let mut directory = open_root()?;
        self.touched.insert(id);
        allow_changes(&directory);
        for entry in &lineage[1..] {
            let path = directory.path.join(&entry.name);
            let next = directory.folder(&entry.name).map_err(cannot("open", &path))?;
            let Some(next) = next.filter(|_| !self.replica.selection.is_excluded(&path)) else {
                return Ok(None);
            };
            directory = next;
            allow_changes(&directory);
        }
        Ok(Some(directory))
    }

    fn create_missing(&mut self) -> Result<()> {
        let tree = &self.replica.tree;
        let with_order = |id| Some((tree.lineage(id)?.len(), tree.get(id)?.parent, id));
        let mut missing: Vec<_> =
            std::mem::take(&mut self.missing).into_iter().filter_map(with_order).collect();
        missing.sort_unstable();
        for siblings in missing.chunk_by(|one, other| one.1 == other.1) {
            let (depth, folder, _) = siblings[0];
            if let Some(parent) = self.open(folder)? {
                siblings.iter().try_for_each(|(.., id)| self.create(&parent, *id, depth))?;
            }
        }
        Ok(())
    }

    /// Creates the entry `id` with its descendants, as far as their names are free.
    fn create(&mut self, parent: &Directory, id: Id, depth: usize) -> Result<()> {
        (self.check_running)()?;
        let Some(entry) = self.replica.tree.get(id).cloned() else { return Ok(()) };
        let path = parent.path.join(&entry.name);
        if self.replica.selection.is_excluded(&path) || self.replica.is_database(&path) {
            return Ok(());
        }
        if entry.kind == Kind::Folder {
            let directory =
                parent.create_folder(&entry.name, OWNER_ACCESS).map_err(cannot("create", &path))?;
            self.touched.insert(id);
            self.created.insert(id);
            let children: Vec<_> = self.replica.tree.children(id).map(|child| child.id).collect();
            let mut children = children.into_iter().filter(|_| depth <= MAX_DEPTH);
            return children.try_for_each(|child| self.create(&directory, child, depth + 1));
        }
        if self.is_deferred(&entry, &path)?
            || parent.stat_of(&entry.name).is_ok_and(|found| found.is_some())
        {
            return Ok(());
        }
        let stat = match self.use_held(&entry, parent) {
            Some(stat) => Some(stat),
            None => self.writer().create(&entry, parent, &entry.name)?,
        };
        stat.inspect(|stat| self.note_present(stat, entry.digest));
        Ok(())
    }

    /// Whether a standby does without `entry` until it takes over, because its node would act on it.
    ///
    /// The node takes an SQLite file in a place for a leftover, and the cluster may adopt it at any
    /// time. The node also follows a link in a place, and would create databases wherever that leads.
    fn is_deferred(&self, entry: &Entry, path: &Path) -> Result<bool> {
        let selection = &self.replica.selection;
        if self.purpose != Purpose::Standby {
            return Ok(false);
        }
        if entry.kind == Kind::Link {
            let is_in_place =
                selection.database_at(path).is_some() || selection.places.may_contain(path);
            return Ok(is_in_place && !selection.has_target(path, &self.database.target(entry.id)?));
        }
        let is_journal = without_journal_suffix(&entry.name) != entry.name;
        Ok((entry.is_sqlite || is_journal) && selection.database_at(path).is_some())
    }

    /// Moves a held file with the content of `entry` to its place.
    fn use_held(&mut self, entry: &Entry, parent: &Directory) -> Option<Stat> {
        let held = self.held.get_mut(&entry.digest).filter(|_| entry.kind == Kind::File)?.pop()?;
        let (file, found) = held.root.open_file(&held.name, OFlags::RDONLY).ok()??;
        if !found.is_same_file(&held.stat) || found.links > 1 {
            return None;
        }
        self.writer().set_metadata(entry, &file).ok()?;
        held.root.rename(&held.name, parent, &entry.name).ok()?;
        Stat::of(&file).ok()
    }

    fn note_present(&mut self, stat: &Stat, digest: Digest) {
        self.replica.index.record(stat, digest);
        self.present.insert(key_of(stat));
    }

    /// Each change in a folder sets its time, and one that is read-only was opened up. The innermost
    /// come first, because they are reached through the others.
    fn restore_folder_metadata(&mut self) -> Result<()> {
        let mut folders = BTreeSet::new();
        for lineage in self.touched.iter().filter_map(|id| self.replica.tree.lineage(*id)) {
            folders.extend(lineage.iter().map(|entry| entry.id).enumerate());
        }
        for (_, id) in folders.into_iter().rev() {
            let Some(entry) = self.replica.tree.get(id).cloned() else { continue };
            let Some(directory) = self.open(id)? else { continue };
            let stat = Stat::of(&directory).map_err(cannot("open", &directory.path))?;
            // `open` has changed the mode of a read-only folder.
            let is_wanted = self.purpose != Purpose::FillGaps
                || self.created.contains(&id)
                || entry.mode & OWNER_ACCESS != OWNER_ACCESS;
            if is_wanted && !self.writer().has_metadata(&entry, &stat) {
                // Only its owner may do this, but others may be allowed to use the folder.
                _ = self.writer().set_metadata(&entry, &directory);
            }
        }
        Ok(())
    }

    fn writer(&mut self) -> Writer<'_> {
        Writer { database: self.database, owners: &mut self.replica.owners }
    }
}

/// Lets this process change a folder of its own that is read-only.
fn allow_changes(directory: &Directory) {
    let mode = directory.stat.mode;
    if mode & OWNER_ACCESS != OWNER_ACCESS && !accounts::is_root() {
        _ = set_mode(directory, mode | OWNER_ACCESS);
    }
}
