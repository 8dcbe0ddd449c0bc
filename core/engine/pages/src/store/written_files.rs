//! [`WrittenFiles`]: the databases outside the places to which the application's SQLite has
//! written.
//!
//! An application often builds a database under a temporary name, and then renames it. Such a file
//! is the application's own work, unlike one that a deployment has put there.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use quorumlite_base::env;
use quorumlite_base::host::folder::FileId;
use quorumlite_base::sync::Mutex;

use super::FILES_TARGET;
use super::disk::stamp_at;
use super::listing::Listing;
use crate::checksum_file::Stamp;
use crate::file::{File, owner};
use crate::places::{Places, resolve};

/// Beyond this many files, the oldest is forgotten.
const MAX_FILES: usize = 1024;
/// The user is told about at most this many.
const MAX_REPORTS: usize = 20;

/// The device and the inode of a file.
type Key = (u64, u64);

/// The files that the application uses, but that are not replicated.
pub struct WrittenFiles {
    places: Arc<Places>,
    files: Mutex<BTreeMap<Key, Written>>,
    reported: Mutex<BTreeSet<PathBuf>>,
}

#[derive(Clone)]
struct Written {
    /// `None` once it has moved to somewhere outside the places.
    path: Option<PathBuf>,
    /// File systems reuse the inode of a deleted file.
    created: Option<SystemTime>,
    inode: u64,
    since: Instant,
}

impl WrittenFiles {
    pub(super) fn new(places: &Arc<Places>) -> WrittenFiles {
        WrittenFiles { places: places.clone(), files: Mutex::default(), reported: Mutex::default() }
    }

    /// Records that the application's SQLite is writing to the file at `path`, unless that must belong
    /// to `user` and does not.
    pub fn note(&self, path: &Path, user: Option<u32>) {
        let Ok(found) = path.metadata() else { return };
        // That user can make the path lead to another file at any moment.
        #[cfg(unix)]
        let key = Some(FileId::from(&found).numbers());
        #[cfg(not(unix))]
        let key = key_of(path);
        if let Some(key) = key
            && user.is_none_or(|user| user == owner(&found))
        {
            self.add(key, &found, Some(resolve(path)));
        }
    }

    /// Tells the user once about each written file that has stayed where it is for `min_age`,
    /// unless it is in the folder for temporary files.
    pub fn report(&self, min_age: Duration) {
        let files = self.files.lock().clone();
        for (key, Written { path, since, .. }) in files {
            let Some(path) = path else { continue };
            let has_stayed = env::since(since) >= min_age && key_of(&path) == Some(key);
            if has_stayed
                && !self.is_temporary(&path)
                && self.places.name_of(&path).is_none()
                && self.is_first_report(&path)
            {
                tracing::warn!(
                    target: FILES_TARGET,
                    "the application writes to {}, which is not replicated as a database. If it must \
                     survive a failover and is outside --files, add it with --database on every \
                     machine",
                    path.display()
                );
            }
        }
    }

    /// Tells the user once that the application reads the file `name`, which is not replicated.
    pub fn report_read(&self, name: &str) {
        let path = self.places.paths(name).database;
        if self.is_first_report(&path) {
            tracing::warn!(
                target: FILES_TARGET,
                "the application only reads {}, so the cluster has not adopted that file, and it \
                 will be missing after a failover. To replicate it, run: {}",
                path.display(),
                self.places.adopt_command()
            );
        }
    }

    /// Whether the file that is at `path` now is one of them.
    pub(super) fn contains(&self, path: &Path) -> bool {
        let Some(key) = key_of(path) else { return false };
        if stamp_at(path).is_none() {
            return false;
        }
        let created = created_at(path);
        self.files.lock().get(&key).is_some_and(|file| file.created == created)
    }

    /// Adds the file of a database that was moved out of the places, and may come back.
    pub(super) fn add_moved(&self, file: &File) {
        if let Ok(id) = file.id()
            && let Ok(found) = file.metadata()
            && found.created().is_ok()
        {
            self.add(id.numbers(), &found, None);
        }
    }

    pub(super) fn remove(&self, id: FileId) {
        self.files.lock().remove(&id.numbers());
    }

    pub(super) fn clear(&self) {
        self.files.lock().clear();
    }

    /// The names of the written files that are in the places now.
    pub(super) fn find_arrivals(&self, listing: &Listing) -> Vec<String> {
        let files = self.files.lock().clone();
        let mut names = Vec::new();
        let mut moved = Vec::new();
        for (key, file) in files {
            match &file.path {
                Some(path) if key_of(path) == Some(key) => names.extend(self.places.name_of(path)),
                Some(_) => moved.push((key, file)),
                None => {}
            }
        }
        let now = env::now();
        for (key, file) in moved {
            let is_wanted = |path: &Path| key_of(path) == Some(key) && self.contains(path);
            match listing.find(file.inode, now, is_wanted) {
                Some(name) => names.push(name),
                None => self.forget_path(key, file.since),
            }
        }
        names
    }

    /// Call this when the file that was added at `since` is neither where it was nor in the places.
    fn forget_path(&self, key: Key, since: Instant) {
        let mut files = self.files.lock();
        // A new file may have got the inode meanwhile.
        let Some(known) = files.get_mut(&key).filter(|known| known.since == since) else { return };
        if known.created.is_some() {
            known.path = None;
        } else {
            // It could not be told from a later file with its inode.
            files.remove(&key);
        }
    }

    fn add(&self, key: Key, found: &Metadata, path: Option<PathBuf>) {
        let created = found.created().ok();
        let mut files = self.files.lock();
        if files.get(&key).is_some_and(|known| known.created == created && known.path == path) {
            return;
        }
        let value = |file: &Written| (file.path.is_some(), file.since);
        if files.len() >= MAX_FILES
            && let Some((&oldest, _)) = files.iter().min_by_key(|(_, file)| value(file))
        {
            files.remove(&oldest);
        }
        let inode = Stamp::from_metadata(found).inode();
        files.insert(key, Written { path, created, inode, since: env::now() });
    }

    /// Returns true once for each path.
    fn is_first_report(&self, path: &Path) -> bool {
        let mut reported = self.reported.lock();
        reported.len() < MAX_REPORTS && reported.insert(path.to_owned())
    }

    fn is_temporary(&self, path: &Path) -> bool {
        let temporary = resolve(&std::env::temp_dir());
        let Ok(rest) = path.strip_prefix(&temporary) else { return false };
        // The whole application may be installed there.
        rest.iter().next().is_none_or(|top| !self.places.dir().starts_with(temporary.join(top)))
    }
}

fn key_of(path: &Path) -> Option<Key> {
    Some(FileId::of_target(path).ok()?.numbers())
}

fn created_at(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.created().ok()
}
