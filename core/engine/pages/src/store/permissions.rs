//! [`PermissionKeeper`]: keeps the modes and owners of the files and folders equal on all machines.
//!
//! An **entry** is the file of a database, or a folder between that and its place. The log has a
//! [`Permission`] for each. The node creates its files as private ones, and gives them that
//! afterwards. A difference can also mean that the application has changed an entry, so the keeper
//! remembers how it has last seen each: if the same file has changed since on a machine that runs the
//! application, the log must follow.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use quorumlite_base::env;
use quorumlite_base::host::accounts;
use quorumlite_base::sync::Mutex;

use super::FILES_TARGET;
use super::disk::stored_stamp;
use super::seen_permissions::{Seen, SeenPermissions};
use crate::files::Paths;
use crate::lock_file::LockFile;
use crate::markers;
use crate::places::Places;
use crate::proto::Permission;

/// A database is no program, so it loses the setuid and setgid bits.
const FILE_BITS: u32 = 0o777;
const FOLDER_BITS: u32 = 0o3777;
const GROUP_AND_OTHERS: u32 = 0o077;
const OTHERS_MAY_ENTER: u32 = 0o001;

/// Its methods block.
pub struct PermissionKeeper {
    places: Arc<Places>,
    /// An entry that is older was not created by this process.
    started: SystemTime,
    known: Mutex<BTreeMap<String, Known>>,
    seen: SeenPermissions,
    /// The accounts of which the user has been told that this machine lacks them.
    missing: Mutex<BTreeSet<String>>,
}

/// Looks up what the log has for an entry.
pub type Recorded<'a> = &'a dyn Fn(&str) -> Option<Permission>;

struct Entry {
    key: String,
    path: PathBuf,
    found: Found,
    /// It is the folder of the place itself, which may have other uses on this machine.
    is_place: bool,
}

/// An entry as it is on the disk.
#[derive(Clone, Copy, PartialEq)]
struct Found {
    /// The device, the inode and the time of creation.
    identity: (u64, u64, Option<SystemTime>),
    owner: u32,
    group: u32,
    mode: u32,
}

#[derive(Clone)]
struct Known {
    found: Found,
    state: Agreement,
}

#[derive(Clone, PartialEq)]
enum Agreement {
    /// The entry has this, which the log had too.
    Matches(Permission),
    /// The entry is this machine's own, so the log must get it unless it has something by now.
    Unpublished,
    /// The log has yet to get a change that was made here.
    Changed,
    /// The log has nothing, or something that the entry could not be given.
    Differs,
}

impl PermissionKeeper {
    pub(super) fn new(places: &Arc<Places>) -> PermissionKeeper {
        PermissionKeeper {
            places: places.clone(),
            started: env::wall_clock(),
            known: Mutex::default(),
            seen: SeenPermissions::load(places.dir()),
            missing: Mutex::default(),
        }
    }

    /// What the commit that makes the file at the path of `name` that database must carry.
    pub fn describe_new(&self, name: &str, recorded: Recorded<'_>) -> Vec<Permission> {
        let mut entries = self.entries(name, &self.places.paths(name));
        entries.retain(|entry| entry.key == name || recorded(&entry.key).is_none());
        let describe = |entry: Entry| {
            self.remember(&entry, Agreement::Unpublished);
            entry.permission()
        };
        entries.into_iter().map(describe).collect()
    }

    /// Gives the entries of the database `name` what is `recorded`. If this machine `is_source`,
    /// returns those instead that have been changed here, for the caller to commit.
    pub fn compare(&self, name: &str, is_source: bool, recorded: Recorded<'_>) -> Vec<Permission> {
        let paths = self.places.paths(name);
        let entries = self.entries(name, &paths);
        let Some(file) = entries.first().map(|entry| entry.found) else { return Vec::new() };
        // Another program's file is neither a source nor ours to change.
        let is_own = || stored_stamp(&paths).is_some_and(|stamp| stamp.inode() == file.identity.1);
        // This is read first, because the log may get the file and its folders at any moment.
        let has_file_record = recorded(name).is_some();
        let is_old_original = self.predates_start(file) && !may_be_copy(file, entries.get(1));
        let mut changed = Vec::new();
        for entry in entries {
            let wanted = recorded(&entry.key);
            let known = self.known.lock().get(&entry.key).cloned();
            let known = known.filter(|known| known.found.identity == entry.found.identity);
            let is_unchanged = known.as_ref().is_some_and(|known| known.found == entry.found);
            let state = known.as_ref().map(|known| &known.state);
            if is_unchanged && state == wanted.clone().map(Agreement::Matches).as_ref() || !is_own()
            {
                continue;
            }
            let is_changed_here = match state {
                Some(Agreement::Unpublished) if wanted.is_none() => true,
                Some(Agreement::Changed) => is_source,
                // The folder's other database was dropped while this one was being created.
                _ if wanted.is_none() && has_file_record => is_source,
                // The database is from a version that recorded no permissions.
                _ if wanted.is_none() && is_old_original => is_source,
                Some(_) => is_source && !is_unchanged,
                // The application's machine may have been stopped during the change.
                None if wanted.is_some() => {
                    self.seen.has_changed(&entry.key, entry.found.describe())
                        && markers::ran_last(self.places.dir())
                }
                None => false,
            };
            match wanted {
                Some(wanted) if self.matches(entry.found, &wanted) => {
                    self.settle(&entry, wanted);
                    paths.share_wal();
                }
                _ if is_changed_here && (is_source || known.is_some()) => {
                    let state =
                        if wanted.is_some() { Agreement::Changed } else { Agreement::Unpublished };
                    self.remember(&entry, state);
                    changed.push(entry.permission());
                }
                // It is decided once this machine runs the application, or another one does.
                _ if is_changed_here => {}
                Some(wanted) => self.apply(entry, wanted, &paths, file),
                None => self.remember(&entry, Agreement::Differs),
            }
        }
        changed
    }

    /// Says that the log has the result of [`PermissionKeeper::compare`] now. If an entry has changed
    /// again meanwhile, even back to what it was, the next comparison must notice that.
    pub fn note_committed(&self, permissions: Vec<Permission>) {
        for permission in permissions {
            if let Some(known) = self.known.lock().get_mut(&permission.entry) {
                self.seen.set(&permission.entry, known.found.describe());
                known.state = Agreement::Matches(permission);
            }
        }
        self.save();
    }

    /// Stores how the entries were at their last comparison, for the next start.
    pub fn save(&self) {
        self.seen.save();
    }

    /// Forgets the entries that have been removed from what is `recorded`.
    pub fn forget_dropped(&self, recorded: Recorded<'_>) {
        let was_recorded = |known: &Known| matches!(known.state, Agreement::Matches(_));
        self.known.lock().retain(|key, known| !was_recorded(known) || recorded(key).is_some());
        self.seen.retain(|key| recorded(key).is_some());
    }

    /// The file, if it exists and has a place, and then its folders.
    fn entries(&self, name: &str, paths: &Paths) -> Vec<Entry> {
        let file = paths.database.symlink_metadata().ok().filter(Metadata::is_file);
        let Some(file) = file.filter(|_| self.places.has_place(name)) else { return Vec::new() };
        let found = Found::of(&file);
        let mut entries = vec![Entry {
            key: name.to_owned(),
            path: paths.database.clone(),
            found,
            is_place: false,
        }];
        let mut folders = self.places.folders_above(&paths.database).into_iter().peekable();
        while let Some((key, path)) = folders.next() {
            let Some(found) = path.symlink_metadata().ok().filter(Metadata::is_dir) else { break };
            entries.push(Entry {
                key,
                path,
                found: Found::of(&found),
                is_place: folders.peek().is_none(),
            });
        }
        entries
    }

    fn predates_start(&self, found: Found) -> bool {
        found.identity.2.is_some_and(|created| created < self.started)
    }

    /// `found` as it should be. An account that this machine lacks stays as it is.
    fn target(&self, found: Found, wanted: &Permission) -> Found {
        let is_folder = wanted.entry.ends_with('/');
        let mode = wanted.mode & if is_folder { FOLDER_BITS } else { FILE_BITS };
        if !accounts::is_root() {
            // The node must be able to use the entry.
            return Found { mode: mode | if is_folder { 0o700 } else { 0o600 }, ..found };
        }
        let owner = self.look_up("user", &wanted.owner, accounts::user_id).unwrap_or(found.owner);
        let group = self.look_up("group", &wanted.group, accounts::group_id).unwrap_or(found.group);
        Found { owner, group, mode, ..found }
    }

    fn matches(&self, found: Found, wanted: &Permission) -> bool {
        let target = self.target(found, wanted);
        found == target || found == Found { mode: wanted.mode, ..target }
    }

    fn look_up(&self, kind: &str, name: &str, id_of: fn(&str) -> Option<u32>) -> Option<u32> {
        let id = id_of(Some(name).filter(|name| !name.is_empty())?);
        let account = format!("{kind} {name:?}");
        if id.is_some() {
            self.missing.lock().remove(&account);
        } else if self.missing.lock().insert(account.clone()) {
            tracing::warn!(
                target: FILES_TARGET,
                "this machine has no {account}, to which databases belong, so the application may \
                 be unable to use them here: create that {kind}"
            );
        }
        id
    }

    /// Gives `entry` what is `wanted`, if it still is or contains the `file` at `paths`.
    fn apply(&self, entry: Entry, wanted: Permission, paths: &Paths, file: Found) {
        let Found { owner, group, mode, .. } = self.target(entry.found, &wanted);
        let mut applied = None;
        if self.may_change(&entry)
            && let Ok(opened) = LockFile::read_only(&entry.path, None)
            && opened.metadata().is_ok_and(|found| Found::of(&found) == entry.found)
            // Another user may have renamed a folder of root's to that path.
            && leads_to(&opened, &entry.path, &paths.database, file)
        {
            let is_root = accounts::is_root();
            match opened.set_permissions(is_root.then_some(owner), is_root.then_some(group), mode) {
                Ok(()) => applied = opened.metadata().ok().map(|found| Found::of(&found)),
                Err(error) => tracing::debug!(%error, "cannot set the permissions of a replica"),
            }
        }
        match applied {
            Some(found) => self.settle(&Entry { found, ..entry }, wanted),
            None => self.remember(&entry, Agreement::Differs),
        }
        paths.share_wal();
    }

    /// A folder may have other uses on this machine. One of root's that is private must not be opened
    /// to whoever has created a folder of that name on another machine.
    fn may_change(&self, entry: &Entry) -> bool {
        let is_private = entry.found.mode & OTHERS_MAY_ENTER == 0;
        if entry.key.ends_with('/') && is_private && accounts::is_root() {
            return self.has_only_databases(&entry.path, true);
        }
        !entry.is_place || self.has_only_databases(&entry.path, false)
    }

    /// Unless it `descends`, any folder for more databases counts as having only those.
    fn has_only_databases(&self, folder: &Path, descends: bool) -> bool {
        let is_ours = |entry: fs::DirEntry| {
            let path = entry.path();
            if self.places.is_managed(&path) {
                return true;
            }
            entry.file_type().is_ok_and(|kind| kind.is_dir())
                && self.places.may_contain(&path)
                && (!descends || self.has_only_databases(&path, true))
        };
        fs::read_dir(folder).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_ours)))
    }

    /// Records that `entry` has as much of `wanted` as is possible now.
    fn settle(&self, entry: &Entry, wanted: Permission) {
        let is_complete = self.missing.lock().is_empty();
        self.remember(
            entry,
            if is_complete { Agreement::Matches(wanted) } else { Agreement::Differs },
        );
    }

    fn remember(&self, entry: &Entry, state: Agreement) {
        // A change must still be one after a restart, until the log has it.
        if state != Agreement::Changed {
            self.seen.set(&entry.key, entry.found.describe());
        }
        self.known.lock().insert(entry.key.clone(), Known { found: entry.found, state });
    }
}

impl Entry {
    fn permission(&self) -> Permission {
        let Found { owner, group, mode, .. } = self.found;
        let mut permission = Permission { entry: self.key.clone(), mode, ..Permission::default() };
        if accounts::is_root() {
            permission.owner = accounts::user_name(owner);
            permission.group = accounts::group_name(group);
        }
        permission
    }
}

impl Found {
    /// The number of the device is left out, because it can change at a reboot.
    fn describe(self) -> Seen {
        let (_, inode, created) = self.identity;
        let created = created.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        Seen {
            identity: format!("{inode} {}", created.unwrap_or_default().as_nanos()),
            rights: format!("{}:{} {:o}", self.owner, self.group, self.mode),
        }
    }

    fn of(found: &Metadata) -> Found {
        Found {
            identity: (found.dev(), found.ino(), found.created().ok()),
            owner: found.uid(),
            group: found.gid(),
            mode: found.mode() & if found.is_dir() { FOLDER_BITS } else { FILE_BITS },
        }
    }
}

/// Whether `file` in `folder` is as a node creates a replica: private, and under root either root's
/// or the folder's owner's. Such a file says nothing about the permissions of the original.
fn may_be_copy(file: Found, folder: Option<&Entry>) -> bool {
    let has_default_owner = !accounts::is_root()
        || file.owner == 0
        || folder.is_some_and(|folder| folder.found.owner == file.owner);
    file.mode & GROUP_AND_OTHERS == 0 && has_default_owner
}

/// Whether `opened`, which was at `path`, is the `file` that was at `database`, or contains it.
fn leads_to(opened: &LockFile, path: &Path, database: &Path, file: Found) -> bool {
    let Ok(rest) = database.strip_prefix(path) else { return false };
    let flags = rustix::fs::AtFlags::SYMLINK_NOFOLLOW;
    #[allow(clippy::unnecessary_cast, reason = "the type varies by platform")]
    let is_file = |found: rustix::fs::Stat| found.st_ino as u64 == file.identity.1;
    path == database || rustix::fs::statat(opened.inner(), rest, flags).is_ok_and(is_file)
}
