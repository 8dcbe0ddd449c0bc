//! [`RowidWatch`]: which rowids a statement writes.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;

use rusqlite::{Connection, ffi};

use crate::policy::automerge;
use crate::runtime::context;

/// What the update hook saw since the watch began.
pub(crate) struct RowidWatch;

impl RowidWatch {
    /// `before` is the current `last_insert_rowid()`.
    pub(crate) fn begin(before: i64) -> Self {
        context::with(|c| c.watched_rowid.set((before, false)));
        context::with(|c| c.wrote_max_rowid.set(false));
        RowidWatch
    }

    /// Whether a row was inserted at the rowid `before`, in any table.
    pub(crate) fn reused_rowid(&self) -> bool {
        context::with(|c| c.watched_rowid.get()).1
    }

    pub(crate) fn saw_maximum(&self) -> bool {
        context::with(|c| c.wrote_max_rowid.get())
    }
}

/// Makes the write connection report the rowids that it writes. This avoids rusqlite's hook, since
/// it runs for each row and rarely needs a name.
pub(crate) fn install_update_hook(conn: &Connection) {
    // SAFETY: the handle is open, and the hook has no user data.
    unsafe { ffi::sqlite3_update_hook(conn.handle(), Some(on_update), ptr::null_mut()) };
}

unsafe extern "C" fn on_update(
    _: *mut c_void,
    operation: c_int,
    _: *const c_char,
    table: *const c_char,
    rowid: ffi::sqlite3_int64,
) {
    if operation == ffi::SQLITE_INSERT && rowid == context::with(|c| c.watched_rowid.get()).0 {
        context::with(|c| c.watched_rowid.set((rowid, true)));
    }
    if rowid == automerge::ROWID && operation == ffi::SQLITE_INSERT {
        // SAFETY: SQLite passes a C string that is valid during this call.
        automerge::note_write(unsafe { CStr::from_ptr(table) });
    }
    if rowid == i64::MAX && operation != ffi::SQLITE_DELETE {
        context::with(|c| c.wrote_max_rowid.set(true));
    }
}
