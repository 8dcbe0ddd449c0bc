//! [`WrittenFiles`]: the databases outside the places to which the application's SQLite has written.
//!
//! An application often builds a database under a temporary name, and then renames it. Such a file is
//! the application's own work, unlike one that a deployment has put there.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use quorumlite_base::env;
use quorumlite_base::host::folder::FileId;
use quorumlite_base::sync::Mutex;

use super::replay::stamp_at;
use super::{FILES_TARGET, Store};
use crate::checksum_file::Stamp;
use crate::places::resolve;

/// Beyond this many files, the oldest is forgotten.
const MAX_FILES: usize = 1024;
/// The user is told about at most this many.
const MAX_REPORTS: usize = 20;

#[derive(Default)]
pub(super) struct WrittenFiles {
    /// By device and inode.
    files: Mutex<BTreeMap<(u64, u64), Written>>,
    reported: Mutex<Vec<PathBuf>>,
}

#[derive(Clone)]
struct Written {
    path: PathBuf,
    /// File systems reuse the inode of a deleted file.
    created: Option<SystemTime>,
    inode: u64,
    since: Instant,
}

impl WrittenFiles {
    /// Whether the file that is at `path` now is one of them.
    pub(super) fn contains(&self, path: &Path) -> bool {
        let Some(key) = key_of(path).filter(|_| stamp_at(path).is_some()) else { return false };
        let created = created_at(path);
        self.files.lock().get(&key).is_some_and(|file| file.created == created)
    }

    pub(super) fn remove(&self, path: &Path) {
        if let Some(key) = key_of(path) {
            self.files.lock().remove(&key);
        }
    }

    pub(super) fn clear(&self) {
        self.files.lock().clear();
    }
}

impl Store {
    /// Records that the application's SQLite is writing to the file at `path`.
    pub fn note_written(&self, path: &Path) {
        let Some((key, stamp)) = key_of(path).zip(Stamp::at(path)) else { return };
        let created = created_at(path);
        let path = resolve(path);
        let mut files = self.written.files.lock();
        if files.get(&key).is_some_and(|known| known.created == created && known.path == path) {
            return;
        }
        if files.len() >= MAX_FILES
            && let Some((&oldest, _)) = files.iter().min_by_key(|(_, file)| file.since)
        {
            files.remove(&oldest);
        }
        files.insert(key, Written { path, created, inode: stamp.inode(), since: env::now() });
    }

    /// Tells the user once about each written file that has stayed where it is for `min_age`, unless
    /// it is in the folder for temporary files.
    pub fn report_written(&self, min_age: Duration) {
        let files = self.written.files.lock().clone();
        let mut reported = self.written.reported.lock();
        for (key, Written { path, since, .. }) in files {
            if reported.len() >= MAX_REPORTS || reported.contains(&path) {
                continue;
            }
            let has_stayed = env::since(since) >= min_age && key_of(&path) == Some(key);
            if has_stayed && !self.is_temporary(&path) && self.places.name_of(&path).is_none() {
                tracing::warn!(
                    target: FILES_TARGET,
                    "the application writes to {}, which is not replicated. If it must survive a \
                     failover, add it with --database on every machine",
                    path.display()
                );
                reported.push(path);
            }
        }
    }

    fn is_temporary(&self, path: &Path) -> bool {
        let temporary = resolve(&std::env::temp_dir());
        let Ok(rest) = path.strip_prefix(&temporary) else { return false };
        // The whole application may be installed there.
        rest.iter().next().is_none_or(|top| !self.places.dir().starts_with(temporary.join(top)))
    }

    /// The names of the written files that are in the places now. Those that are gone are forgotten.
    pub(super) fn find_written_arrivals(&self) -> Vec<String> {
        let files = self.written.files.lock().clone();
        let (stayed, moved): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|(key, file)| key_of(&file.path) == Some(*key));
        let mut names: Vec<_> =
            stayed.iter().filter_map(|(_, file)| self.places.name_of(&file.path)).collect();
        let now = env::now();
        for (key, file) in moved {
            let is_wanted = |path: &Path| key_of(path) == Some(key) && self.written.contains(path);
            if let Some(name) = self.find_in_places(file.inode, now, is_wanted) {
                names.push(name);
                continue;
            }
            let mut files = self.written.files.lock();
            // A new file may have got the inode meanwhile.
            if files.get(&key).is_some_and(|known| known.since == file.since) {
                files.remove(&key);
            }
        }
        names
    }
}

fn key_of(path: &Path) -> Option<(u64, u64)> {
    Some(FileId::of_target(path).ok()?.numbers())
}

fn created_at(path: &Path) -> Option<SystemTime> {
    path.metadata().ok()?.created().ok()
}
