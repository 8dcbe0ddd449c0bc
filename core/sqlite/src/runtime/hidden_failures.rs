//! Remembers the local failures of a running statement.
//!
//! sqlite-vec reports a failure of its own queries as `SQLITE_ERROR`, or as a missing row. An I/O
//! error or an interrupt on one node would then become a result.

use std::ffi::c_int;

use rusqlite::ffi;

use crate::runtime::context;
use crate::runtime::context::Scoped;

/// Records failures until the guard is dropped.
pub(crate) fn watch() -> Scoped<Option<c_int>> {
    context::scoped(|c| &c.local_failure, Some(ffi::SQLITE_OK))
}

fn note(code: c_int) {
    context::with(|c| {
        if c.local_failure.get() == Some(ffi::SQLITE_OK) {
            c.local_failure.set(Some(code));
        }
    });
}

/// Passes on the result of a file operation. Full disks and bad checksums have their own records.
pub(crate) fn note_io(code: c_int) -> c_int {
    if matches!(code & 0xff, ffi::SQLITE_IOERR | ffi::SQLITE_CANTOPEN)
        && !matches!(
            code,
            ffi::SQLITE_IOERR_SHORT_READ | ffi::SQLITE_IOERR_DATA | ffi::SQLITE_IOERR_NOMEM
        )
    {
        note(code);
    }
    code
}

/// Passes on a progress handler's decision to stop.
pub(crate) fn note_stop(stops: bool) -> bool {
    if stops {
        note(ffi::SQLITE_INTERRUPT);
    }
    stops
}

/// The result code of the statement's first recorded failure.
pub(crate) fn recorded() -> Option<c_int> {
    context::with(|c| c.local_failure.get()).filter(|code| *code != ffi::SQLITE_OK)
}
