//! Puts temporary files next to the database, since the system's directory may be small or
//! read-only.
//!
//! They are unlinked right after opening, so one name per directory is enough. The name is never
//! freed, because the file object points to it.

use std::collections::HashMap;
use std::ffi::CStr;
#[cfg(unix)]
use std::ffi::CString;
use std::path::{Path, PathBuf};

#[cfg(unix)]
use quorumlite_base::host::fork::ForkGuard;
use quorumlite_base::sync::Mutex;
use rusqlite::{Connection, ffi};

use crate::runtime::context;
use crate::runtime::context::Scoped;
use crate::vfs::new_files;

const NAME: &str = "temporary";

#[cfg(unix)]
static NAMES: Mutex<Option<HashMap<PathBuf, &'static CStr>>> = Mutex::new(None);
#[cfg(windows)]
static NAMES: Mutex<Option<HashMap<PathBuf, &'static [u8]>>> = Mutex::new(None);

/// Attributes this thread's temporary files to one connection until dropped.
pub(crate) struct TemporaryFiles {
    _scope: Scoped<*mut ffi::sqlite3>,
}

impl TemporaryFiles {
    pub(crate) fn of(conn: &Connection) -> Self {
        // SAFETY: the handle is only compared and asked for its file's name while it is open.
        TemporaryFiles { _scope: context::scoped(|c| &c.connection, unsafe { conn.handle() }) }
    }

    /// Whether a user statement is running on this thread.
    pub(crate) fn in_user_statement() -> bool {
        !context::with(|c| c.connection.get()).is_null()
    }
}

/// Opens a temporary file with `open`, which takes its name, or null where no connection is known.
#[cfg(unix)]
pub(crate) fn open<T>(open: impl FnOnce(ffi::sqlite3_filename) -> T) -> T {
    let Some(folder) = folder() else { return open(std::ptr::null()) };
    // Held until the file is unlinked.
    let _no_fork = ForkGuard::new();
    let mut names = NAMES.lock();
    let names = names.get_or_insert_with(HashMap::new);
    let name = match names.get(&folder) {
        Some(name) => *name,
        None => {
            let path = folder.join(NAME);
            let mut bytes = path.as_os_str().as_encoded_bytes().to_vec();
            bytes.retain(|byte| *byte != 0);
            let Ok(name) = CString::new(bytes) else { return open(std::ptr::null()) };
            let name: &'static CStr = Box::leak(name.into_boxed_c_str());
            names.insert(folder.clone(), name);
            name
        }
    };
    // Remove a file left by a crash between opening and unlinking.
    let _ = std::fs::remove_file(folder.join(NAME));
    open(name.as_ptr())
}

/// Windows keeps a file's name until it is closed, so each open file needs its own.
#[cfg(windows)]
pub(crate) fn open<T>(open: impl FnOnce(ffi::sqlite3_filename) -> T) -> T {
    /// After this many names, fall back to the system's directory.
    const MAX_NAMES: u32 = 10_000;
    /// SQLite expects URI parameters after a name, and four zero bytes before it.
    const PADDING: [u8; 4] = [0; 4];

    let Some(folder) = folder() else { return open(std::ptr::null()) };
    let mut names = NAMES.lock();
    // An open file cannot be removed. Any other was left by a power failure.
    let is_free = |path: &PathBuf| {
        std::fs::remove_file(path).err().is_none_or(|e| e.kind() == std::io::ErrorKind::NotFound)
    };
    let free = (0..MAX_NAMES).map(|number| folder.join(format!("{NAME}-{number}"))).find(is_free);
    let Some(path) = free else { return open(std::ptr::null()) };
    let name = names.get_or_insert_with(HashMap::new).entry(path).or_insert_with_key(|path| {
        [&PADDING, path.as_os_str().as_encoded_bytes(), &PADDING].concat().leak()
    });
    open(name.as_ptr().wrapping_add(PADDING.len()).cast())
}

pub(super) fn folder() -> Option<PathBuf> {
    let conn = context::with(|c| c.connection.get());
    if conn.is_null() {
        return None;
    }
    // SAFETY: a connection that runs a statement is open; the name is null or terminated.
    let name = unsafe {
        let name = ffi::sqlite3_db_filename(conn, c"main".as_ptr());
        if name.is_null() {
            return None;
        }
        CStr::from_ptr(name)
    };
    new_files::path(name)?.parent().map(Path::to_owned)
}
