//! Distinguishes a full disk from exhausted AUTOINCREMENT rowids, which are both SQLITE_FULL.
//!
//! The first must stop this node. The second happens on every node and must fail only the
//! statement. So the VFS records whether a write found the disk full.

use std::ffi::c_int;

use rusqlite::ffi;

use crate::runtime::context;
use crate::vfs::file::{File, InnerFile};

/// Whether a write of this thread found the disk full since [`clear`].
pub(crate) fn seen() -> bool {
    context::with(|c| c.disk_full.get())
}

/// Clears the flag.
pub(crate) fn clear() {
    context::with(|c| c.disk_full.set(false));
}

/// Simulates a full disk for this thread's writes.
#[cfg(test)]
pub(crate) fn inject(full: bool) {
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
