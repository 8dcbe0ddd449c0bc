//! [`TemporaryFolder`]: the data directory of a `:memory:` node. It is private, nothing in it is
//! synced, and it is removed with its last user.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::{fs, io, process};

use super::fork::{self, ForkGuard};
use super::{private, system};
use crate::error::{Error, Result};
use crate::sync::Mutex;

/// The start of each folder's name, by which any process recognizes its files.
const PREFIX: &str = ".quorumlite-memory-";

static OPEN: Mutex<BTreeMap<PathBuf, Weak<TemporaryFolder>>> = Mutex::new(BTreeMap::new());
/// Named folders by process ID and name, so that a forked child shares none with its parent.
static NAMED: Mutex<BTreeMap<(u32, String), Weak<Claim>>> = Mutex::new(BTreeMap::new());

/// A folder among the system's temporary files.
pub struct TemporaryFolder {
    path: PathBuf,
    /// A forked child must not remove it.
    creator: u32,
}

/// Keeps a name bound to a folder. The folder outlives the claim while its node closes.
pub struct Claim(pub Arc<TemporaryFolder>);

impl TemporaryFolder {
    /// Resolves a SQLite name for an in-memory database (<https://www.sqlite.org/inmemorydb.html>):
    /// `:memory:` is private, and `file:name?mode=memory&cache=shared` is shared by name. Returns
    /// `None` for other paths.
    ///
    /// # Errors
    /// Like [`TemporaryFolder::new`].
    pub fn named(dir: &Path) -> Result<Option<Arc<Claim>>> {
        let Some(name) = Name::of(dir) else { return Ok(None) };
        let new = Arc::new(Claim(TemporaryFolder::new()?));
        let Name::Shared(name) = name else { return Ok(Some(new)) };
        // A child forked while the lock is held would deadlock on it.
        let _no_fork = ForkGuard::new();
        let mut named = NAMED.lock();
        named.retain(|_, claim| claim.strong_count() > 0);
        let known = named.entry((process::id(), name)).or_default();
        let claim = known.upgrade().unwrap_or_else(|| new.clone());
        *known = Arc::downgrade(&claim);
        Ok(Some(claim))
    }

    /// Creates an empty folder. Its path is absolute and has no symbolic links.
    ///
    /// # Errors
    /// `CONFIG_INVALID`; `CONFIG_IN_USE`: see [`fork::check_clean_fork`].
    pub fn new() -> Result<Arc<TemporaryFolder>> {
        fork::check_clean_fork()?;
        let create = || {
            #[allow(clippy::disallowed_methods, reason = "`env` builds on this module")]
            let number = getrandom::u64().map_err(io::Error::other)?;
            let name = format!("{PREFIX}{number:016x}");
            let path = system::canonicalize(std::env::temp_dir())?.join(name);
            private::create_dir(&path).map(|()| path)
        };
        let path = create().map_err(|error| {
            let message = format!(
                "cannot create a temporary folder in {}: {error}; set TMPDIR to a writable folder",
                std::env::temp_dir().display()
            );
            Error::invalid(message).with_source(error)
        })?;
        let folder = Arc::new(TemporaryFolder { path, creator: process::id() });
        let _no_fork = ForkGuard::new();
        let mut open = OPEN.lock();
        open.retain(|_, folder| folder.strong_count() > 0);
        open.insert(folder.path.clone(), Arc::downgrade(&folder));
        Ok(folder)
    }

    /// Whether `dir` is a SQLite name for an in-memory database.
    pub fn is_named(dir: &Path) -> bool {
        Name::of(dir).is_some()
    }

    /// Whether `path` is such a folder or is in one, and so needs no sync.
    pub fn contains(path: &Path) -> bool {
        path.iter().any(|part| part.as_encoded_bytes().starts_with(PREFIX.as_bytes()))
    }

    /// The folder of this process at `path`, if there is one.
    pub fn at(path: &Path) -> Option<Arc<TemporaryFolder>> {
        let _no_fork = ForkGuard::new();
        OPEN.lock().get(path)?.upgrade()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for TemporaryFolder {
    fn drop(&mut self) {
        if self.creator == process::id()
            && let Err(error) = fs::remove_dir_all(&self.path)
        {
            tracing::debug!(%error, "cannot remove the folder of an in-memory node");
        }
    }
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
    fn a_folder_is_removed_with_its_last_user() {
        let folder = TemporaryFolder::new().unwrap();
        let path = folder.path().to_owned();
        assert!(TemporaryFolder::contains(&path.join("file")));
        let again = TemporaryFolder::at(&path).unwrap();
        drop(folder);
        assert!(path.is_dir());
        drop(again);
        assert!(!path.exists());
    }
}
