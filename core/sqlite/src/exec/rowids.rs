//! [`RowidWatch`]: which rowids a statement writes.

use std::ffi::{c_char, c_int, c_void};
use std::ptr;

use rusqlite::{Connection, ffi};

use crate::runtime::context;

/// What the update hook saw since the watch began.
pub(crate) struct RowidWatch;

impl RowidWatch {
    /// `before`: the rowid that was inserted last before the watch begins.
    pub(crate) fn begin(before: i64) -> Self {
        context::with(|c| c.watched_rowid.set((before, false)));
        context::with(|c| c.wrote_max_rowid.set(false));
        RowidWatch
    }

    /// Whether another row was inserted at the rowid from before, in whatever table.
    pub(crate) fn inserted_there(&self) -> bool {
        context::with(|c| c.watched_rowid.get()).1
    }

    pub(crate) fn saw_maximum(&self) -> bool {
        context::with(|c| c.wrote_max_rowid.get())
    }
}

/// Makes the writer's connection report the rowids that it writes. Not rusqlite's own hook: this
/// one runs for each row, and needs no names.
pub(crate) fn install_update_hook(conn: &Connection) {
    // SAFETY: the handle is open, and the hook has no state that could end before it.
    unsafe { ffi::sqlite3_update_hook(conn.handle(), Some(on_update), ptr::null_mut()) };
}

unsafe extern "C" fn on_update(
    _: *mut c_void,
    operation: c_int,
    _: *const c_char,
    _: *const c_char,
    rowid: ffi::sqlite3_int64,
) {
    if operation == ffi::SQLITE_INSERT && rowid == context::with(|c| c.watched_rowid.get()).0 {
        context::with(|c| c.watched_rowid.set((rowid, true)));
    }
    if rowid == i64::MAX && operation != ffi::SQLITE_DELETE {
        context::with(|c| c.wrote_max_rowid.set(true));
    }
}
