//! [`ChangeCounters`]: what `last_insert_rowid()`, `changes()` and `total_changes()` answer in a read.
//!
//! A connection of the pool has written nothing and serves everybody: who asks brings the numbers along.

use std::ffi::c_int;

use rusqlite::{Connection, ffi};

use crate::functions::define;
use crate::runtime::context;
use crate::runtime::context::{ChangeCounters, Scoped};

impl ChangeCounters {
    /// Makes reads on this thread return these values until the guard is dropped.
    pub(crate) fn begin(self) -> Scoped<Option<Self>> {
        context::scoped(|c| &c.counters, Some(self))
    }
}

/// Puts the functions on a connection that only reads.
pub fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    const FLAGS: c_int = ffi::SQLITE_UTF8 | ffi::SQLITE_INNOCUOUS;
    let state = std::ptr::null_mut();
    define(conn, c"last_insert_rowid", 0, FLAGS, state, last_insert_rowid)?;
    define(conn, c"changes", 0, FLAGS, state, changes)?;
    define(conn, c"total_changes", 0, FLAGS, state, total_changes)
}

unsafe extern "C" fn last_insert_rowid(
    ctx: *mut ffi::sqlite3_context,
    _: c_int,
    _: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: `ctx` is the live context of this call.
    unsafe { ffi::sqlite3_result_int64(ctx, current().last_insert_rowid) }
}

unsafe extern "C" fn changes(
    ctx: *mut ffi::sqlite3_context,
    _: c_int,
    _: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: as above.
    unsafe { ffi::sqlite3_result_int64(ctx, current().changes.cast_signed()) }
}

unsafe extern "C" fn total_changes(
    ctx: *mut ffi::sqlite3_context,
    _: c_int,
    _: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: as above.
    unsafe { ffi::sqlite3_result_int64(ctx, current().total_changes.cast_signed()) }
}

fn current() -> ChangeCounters {
    context::with(|c| c.counters.get()).unwrap_or_default()
}
