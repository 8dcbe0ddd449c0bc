//! Telling a full disk from a full table: SQLite says SQLITE_FULL for both.
//!
//! The first is this node's trouble and must stop it; the second (AUTOINCREMENT at its end) is the
//! same on every node, and taking it for the first would let one statement stop the whole cluster,
//! again after each restart. Only a write to a file can find the disk full, so the VFS watches them.

use std::ffi::{c_int, c_void};

use rusqlite::ffi;

use crate::runtime::context;
use crate::vfs::wrapped_file::WrappedMethods;

/// Whether a write of this thread found the disk full since [`forget`].
pub fn seen() -> bool {
    context::with(|c| c.disk_full.get())
}

/// Begins to look anew on this thread.
pub fn forget() {
    context::with(|c| c.disk_full.set(false));
}

/// Makes the writes of this thread find the disk full, or no longer so.
#[cfg(test)]
pub(crate) fn pretend(full: bool) {
    context::with(|c| c.injected_disk_full.set(full));
}

/// Writes as the default VFS does.
///
/// # Safety
/// That of xWrite, for a file that [`wrap`] was given.
pub unsafe extern "C" fn write(
    file: *mut ffi::sqlite3_file,
    data: *const c_void,
    length: c_int,
    offset: i64,
) -> c_int {
    #[cfg(test)]
    if context::with(|c| c.injected_disk_full.get()) {
        context::with(|c| c.disk_full.set(true));
        return ffi::SQLITE_FULL;
    }
    // SAFETY: only files that `wrap` was given have this method, so their methods are the first
    // field of a `WrappedMethods`.
    let original = unsafe { &*(*(*file).pMethods.cast::<WrappedMethods>()).original };
    let Some(original_write) = original.xWrite else { return ffi::SQLITE_IOERR_WRITE };
    // SAFETY: the arguments are SQLite's own for this very file.
    let code = unsafe { original_write(file, data, length, offset) };
    if code & 0xff == ffi::SQLITE_FULL {
        context::with(|c| c.disk_full.set(true));
    }
    code
}
