//! Telling a full disk from a full table: SQLite says SQLITE_FULL for both.
//!
//! The first is this node's trouble and must stop it; the second (AUTOINCREMENT at its end) is the
//! same on every node, and taking it for the first would let one statement stop the whole cluster,
//! again after each restart. Only a write to a file can find the disk full, so the VFS watches them.

use std::ffi::c_int;

use rusqlite::ffi;

use crate::runtime::context;
use crate::vfs::file::{File, InnerFile};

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

/// Writes to `file`, and records whether the disk was full.
pub(super) fn write(file: &mut InnerFile, bytes: &[u8], offset: i64) -> c_int {
    #[cfg(test)]
    if context::with(|c| c.injected_disk_full.get()) {
        context::with(|c| c.disk_full.set(true));
        return ffi::SQLITE_FULL;
    }
    let code = file.write(bytes, offset);
    if code & 0xff == ffi::SQLITE_FULL {
        context::with(|c| c.disk_full.set(true));
    }
    code
}
