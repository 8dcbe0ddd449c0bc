//! [`ChangeCounters`]: what `last_insert_rowid()`, `changes()` and `total_changes()` answer in a read.
//!
//! A connection of the pool has written nothing and serves everybody: who asks brings the numbers along.

use std::cell::Cell;
use std::ffi::c_int;
use std::marker::PhantomData;

use rusqlite::{Connection, ffi};

use crate::functions::define;

/// See the module's documentation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ChangeCounters {
    pub last_insert_rowid: i64,
    pub changes: u64,
    pub total_changes: u64,
}

thread_local! {
    static COUNTED: Cell<ChangeCounters> = const {
        Cell::new(ChangeCounters { last_insert_rowid: 0, changes: 0, total_changes: 0 })
    };
}

/// While it lives, reads on this thread are answered with the numbers that it was made of.
pub struct Counting(PhantomData<*const ()>);

impl ChangeCounters {
    pub fn begin(self) -> Counting {
        COUNTED.set(self);
        Counting(PhantomData)
    }
}

impl Drop for Counting {
    fn drop(&mut self) {
        COUNTED.set(ChangeCounters::default());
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
    unsafe { ffi::sqlite3_result_int64(ctx, COUNTED.get().last_insert_rowid) }
}

unsafe extern "C" fn changes(
    ctx: *mut ffi::sqlite3_context,
    _: c_int,
    _: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: as above.
    unsafe { ffi::sqlite3_result_int64(ctx, COUNTED.get().changes.cast_signed()) }
}

unsafe extern "C" fn total_changes(
    ctx: *mut ffi::sqlite3_context,
    _: c_int,
    _: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: as above.
    unsafe { ffi::sqlite3_result_int64(ctx, COUNTED.get().total_changes.cast_signed()) }
}
