//! [`MemoryFolder`]: the data directory of an in-memory node.
//!
//! Its files have ordinary paths, so most code treats them like files on disk. The paths are under [`ROOT`],
//! where no real file can exist, so an accidental system call fails. Access goes through
//! [`files`](super::files), the log's storage and a SQLite VFS. Subdirectories are only path prefixes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use super::fork::{self, ForkGuard};
use super::memory_file::MemoryFile;
use crate::error::Result;
use crate::sync::Mutex;

const ROOT: &str = if cfg!(windows) { r"\\?\:memory:\" } else { "/dev/null/:memory:/" };

/// Live directories by number.
static OPEN: Mutex<BTreeMap<u64, Weak<MemoryFolder>>> = Mutex::new(BTreeMap::new());
/// Named directories by process ID and name, so that a forked child shares none with its parent.
static NAMED: Mutex<BTreeMap<(u32, String), Weak<Claim>>> = Mutex::new(BTreeMap::new());

/// An in-memory directory. After it is dropped, each file is freed with its last handle.
pub struct MemoryFolder {
    number: u64,
    path: PathBuf,
    files: Mutex<BTreeMap<PathBuf, Arc<MemoryFile>>>,
}

/// Keeps a name bound to a directory. The directory outlives the claim while its node closes.
pub struct Claim(pub Arc<MemoryFolder>);

impl MemoryFolder {
    /// Resolves a SQLite name for an in-memory database (<https://www.sqlite.org/inmemorydb.html>):
    /// `:memory:` is private, and `file:name?mode=memory&cache=shared` is shared by name. Returns
    /// `None` for other paths.
    ///
    /// # Errors
    /// Like [`MemoryFolder::new`].
    pub fn named(dir: &Path) -> Result<Option<Arc<Claim>>> {
        let Some(name) = Name::of(dir) else { return Ok(None) };
        let new = Arc::new(Claim(MemoryFolder::new()?));
        let Name::Shared(name) = name else { return Ok(Some(new)) };
        // A child forked while the lock is held would deadlock on it.
        let _no_fork = ForkGuard::new();
        let mut named = NAMED.lock();
        named.retain(|_, claim| claim.strong_count() > 0);
        let known = named.entry((std::process::id(), name)).or_default();
        let claim = known.upgrade().unwrap_or(new);
        *known = Arc::downgrade(&claim);
        Ok(Some(claim))
    }

    /// Creates an empty directory.
    ///
    /// # Errors
    /// `CONFIG_FORKED`: see [`fork::check_clean_fork`].
    pub fn new() -> Result<Arc<MemoryFolder>> {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        fork::check_clean_fork()?;
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = format!("{ROOT}{number}").into();
        let folder = Arc::new(MemoryFolder { number, path, files: Mutex::default() });
        let _no_fork = ForkGuard::new();
        OPEN.lock().insert(number, Arc::downgrade(&folder));
        Ok(folder)
    }

    /// Whether `dir` is a SQLite name for an in-memory database.
    pub fn is_named(dir: &Path) -> bool {
        Name::of(dir).is_some()
    }

    /// Whether `path` is an in-memory path.
    pub fn is_memory_path(path: &Path) -> bool {
        path.as_os_str().as_encoded_bytes().starts_with(ROOT.as_bytes())
    }

    /// The live in-memory directory that contains `path`, if any.
    pub fn containing(path: &Path) -> Option<Arc<MemoryFolder>> {
        let number = path
            .to_str()?
            .strip_prefix(ROOT)?
            .split(std::path::is_separator)
            .next()?
            .parse()
            .ok()?;
        let _no_fork = ForkGuard::new();
        OPEN.lock().get(&number)?.upgrade()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// # Errors
    /// `NotFound`.
    pub fn open(&self, path: &Path) -> io::Result<Arc<MemoryFile>> {
        self.files.lock().get(path).cloned().ok_or_else(not_found)
    }

    /// Like [`MemoryFolder::open`], but creates a missing file.
    pub fn make(&self, path: &Path) -> Arc<MemoryFile> {
        self.files.lock().entry(path.to_owned()).or_default().clone()
    }

    /// Creates an empty file, replacing any existing one.
    pub fn create(&self, path: &Path) -> Arc<MemoryFile> {
        let file = Arc::<MemoryFile>::default();
        self.files.lock().insert(path.to_owned(), file.clone());
        file
    }

    /// The paths of all files at or under `path`.
    pub fn below(&self, path: &Path) -> Vec<PathBuf> {
        self.files.lock().keys().filter(|file| file.starts_with(path)).cloned().collect()
    }

    /// Renames a file or directory.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut files = self.files.lock();
        let (moved, others): (BTreeMap<_, _>, _) =
            std::mem::take(&mut *files).into_iter().partition(|(file, _)| file.starts_with(from));
        *files = others;
        if moved.is_empty() {
            return Err(not_found());
        }
        for (old, file) in moved {
            let rest = old.components().skip(from.components().count());
            files.insert(to.components().chain(rest).collect(), file);
        }
        Ok(())
    }

    /// Removes a file or a directory tree. Open handles stay valid.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        let mut files = self.files.lock();
        let before = files.len();
        files.retain(|file, _| !file.starts_with(path));
        if files.len() < before { Ok(()) } else { Err(not_found()) }
    }
}

impl Drop for MemoryFolder {
    fn drop(&mut self) {
        let _no_fork = ForkGuard::new();
        OPEN.lock().remove(&self.number);
    }
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

#[derive(Debug, PartialEq, Eq)]
enum Name {
    Private,
    Shared(String),
}

impl Name {
    fn of(dir: &Path) -> Option<Name> {
        let text = dir.to_str()?;
        if text == ":memory:" {
            return Some(Name::Private);
        }
        let uri = text.strip_prefix("file:")?;
        let (name, options) = uri.split_once('?').unwrap_or((uri, ""));
        let has_option = |option: &str| options.split('&').any(|o| o == option);
        match () {
            () if name != ":memory:" && !has_option("mode=memory") => None,
            () if has_option("cache=shared") => Some(Name::Shared(name.to_owned())),
            () => Some(Name::Private),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_sqlite_in_memory_names() {
        let of = |name: &str| Name::of(Path::new(name));
        assert_eq!(of(":memory:"), Some(Name::Private));
        assert_eq!(of("file::memory:"), Some(Name::Private));
        assert_eq!(of("file:a?mode=memory"), Some(Name::Private));
        for name in ["file:a?mode=memory&cache=shared", "file:a?cache=shared&mode=memory"] {
            assert_eq!(of(name), Some(Name::Shared("a".into())), "{name}");
        }
        for name in ["", "memory", "./:memory:", "file:a", "file:a?mode=ro", "data/node"] {
            assert_eq!(of(name), None, "{name}");
        }
    }

    #[test]
    fn rename_and_remove_are_recursive() {
        let folder = MemoryFolder::new().unwrap();
        let at = |name: &str| folder.path().join(name);
        let file = folder.create(&at("made/state/a"));
        folder.create(&at("made/state/a-wal"));
        folder.create(&at("made/statement"));
        folder.rename(&at("made/state"), &at("state")).unwrap();
        folder.rename(&at("state/a"), &at("state/b")).unwrap();
        assert!(Arc::ptr_eq(&file, &folder.open(&at("state/b")).unwrap()));
        assert_eq!(
            folder.below(folder.path()),
            ["made/statement", "state/a-wal", "state/b"].map(at)
        );
        folder.remove(&at("state")).unwrap();
        assert_eq!(folder.below(folder.path()), [at("made/statement")]);
        assert!(folder.remove(&at("state")).is_err() && folder.rename(&at("a"), &at("b")).is_err());
    }

    #[test]
    fn in_memory_paths_never_reach_the_disk() {
        let folder = MemoryFolder::new().unwrap();
        let path = folder.path().join("a");
        assert!(Arc::ptr_eq(&folder, &MemoryFolder::containing(&path).unwrap()));
        assert!(std::fs::create_dir_all(&path).is_err());
        drop(folder);
        assert!(MemoryFolder::is_memory_path(&path) && MemoryFolder::containing(&path).is_none());
    }
}
