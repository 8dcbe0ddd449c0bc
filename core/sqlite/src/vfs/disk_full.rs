//! Distinguishes a full disk from exhausted AUTOINCREMENT rowids, which are both SQLITE_FULL.
//!
//! The first must pause this node. The second happens on every node and must fail only the
//! statement. So the VFS records whether a write found the disk full.

use std::error::Error as _;
use std::ffi::c_int;
use std::io;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::Cause;
use rusqlite::ffi;

use crate::runtime::context;
use crate::runtime::internal::sqlite_io_error;
use crate::vfs::file::{File, InnerFile};

/// Whether a write of this thread found the disk full since [`clear`].
pub(crate) fn seen() -> bool {
    context::with(|c| c.disk_full.get())
}

/// Clears the flag.
pub(crate) fn clear() {
    context::with(|c| c.disk_full.set(false));
}

/// Records a full disk, and returns the result code for it.
pub(super) fn refuse() -> c_int {
    context::with(|c| {
        c.disk_full.set(true);
        c.transaction_disk_full.set(true);
    });
    ffi::SQLITE_FULL
}

/// Fails if this thread found the disk full since the last call. SQLite or a virtual table may have
/// turned that into another error, which must not be committed as a result.
pub(crate) fn take() -> Result<()> {
    match context::with(|c| c.transaction_disk_full.take()) {
        true => Err(sqlite_io_error("a transaction failed", ffi::SQLITE_FULL)),
        false => Ok(()),
    }
}

/// Whether the local failure `error` only means that space is lacking. A failed sync never does,
/// because it may have lost data.
pub fn is_disk_full(error: &Error) -> bool {
    let cause = error.source().and_then(|e| e.downcast_ref::<io::Error>()).map(Cause::of);
    error.code() == "SQLITE_FULL"
        || cause == Some(Cause::Full) && !error.message().starts_with("cannot sync")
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
        return refuse();
    }
    let code = file.write(bytes, offset);
    if code & 0xff == ffi::SQLITE_FULL {
        refuse();
    }
    code
}
