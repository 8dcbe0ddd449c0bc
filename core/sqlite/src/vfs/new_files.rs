//! Makes a new file's directory entry durable.
//!
//! SQLite syncs the directory of a new journal but ignores the result, so it is synced here first.

use std::ffi::{CStr, c_int};
use std::path::{Path, PathBuf};

use rusqlite::ffi;

/// The folder of the file that opening `name` with `flags` will create; `None` if it is there
/// already, or is a temporary one.
pub(crate) fn folder_of_new(name: Option<&CStr>, flags: c_int) -> Option<PathBuf> {
    let creates = flags & ffi::SQLITE_OPEN_CREATE != 0;
    if !creates || flags & ffi::SQLITE_OPEN_DELETEONCLOSE != 0 {
        return None;
    }
    let path = path(name?)?;
    if path.exists() {
        return None;
    }
    path.parent().map(Path::to_owned)
}

/// Converts an SQLite file name to a path.
#[cfg(unix)]
pub(crate) fn path(name: &CStr) -> Option<&Path> {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    Some(Path::new(OsStr::from_bytes(name.to_bytes())))
}

/// Converts an SQLite file name to a path.
#[cfg(not(unix))]
pub(crate) fn path(name: &CStr) -> Option<&Path> {
    name.to_str().ok().map(Path::new)
}
