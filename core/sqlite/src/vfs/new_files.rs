//! Making the name of a new file durable before anything relies on it.
//!
//! SQLite syncs the folder of a new journal by itself, but takes no notice of the result. So the folder
//! is synced when the file appears, where a failure can be told; SQLite's own sync only repeats that.

use std::ffi::{CStr, c_int};
use std::path::{Path, PathBuf};

use rusqlite::ffi;

/// The folder of the file that opening `name` with `flags` will create; None where it is there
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

/// The path that SQLite means.
#[cfg(unix)]
pub fn path(name: &CStr) -> Option<&Path> {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    Some(Path::new(OsStr::from_bytes(name.to_bytes())))
}

/// The path that SQLite means.
#[cfg(not(unix))]
pub fn path(name: &CStr) -> Option<&Path> {
    name.to_str().ok().map(Path::new)
}
