//! Turns the bytes of a name into a path.

use std::path::Path;

/// SQLite's paths are any bytes on Unix, and UTF-8 elsewhere.
pub(crate) fn path_of(bytes: &[u8]) -> Option<&Path> {
    #[cfg(unix)]
    let path = Some(<std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(bytes));
    #[cfg(not(unix))]
    let path = str::from_utf8(bytes).ok();
    path.map(Path::new)
}
