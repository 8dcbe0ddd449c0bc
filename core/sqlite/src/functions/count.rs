//! `count()` that goes through the rows it counts.
//!
//! SQLite's own has an instruction for the whole table, which the budget takes for one like any other: in a
//! trigger, for each row of a large write, it would hold up all nodes for hours.

use std::ffi::c_int;

use rusqlite::{Connection, ffi};

use super::Arguments;
use super::strings::FLAGS;
use crate::runtime::error;

/// Replaces `count(*)` and `count(X)`.
pub fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for arguments in [0, 1] {
        // SAFETY: the handle is open, SQLite copies the name, and there is no state.
        let code = unsafe {
            ffi::sqlite3_create_window_function(
                conn.handle(),
                c"count".as_ptr(),
                arguments,
                FLAGS,
                std::ptr::null_mut(),
                Some(step),
                Some(result),
                Some(result),
                Some(inverse),
                None,
            )
        };
        if code != ffi::SQLITE_OK {
            return Err(error::internal(rusqlite::Error::SqliteFailure(
                ffi::Error::new(code),
                None,
            )));
        }
    }
    Ok(())
}

/// Adds `by` where the row counts.
///
/// # Safety
/// The arguments are SQLite's own, for a call that has not returned.
unsafe fn add(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
    by: i64,
) {
    // SAFETY: promised by the caller. The place holds an integer and is zeroed when it is made; without memory
    // there is none, and SQLite has noted the error.
    unsafe {
        let is_null = |value| ffi::sqlite3_value_type(value) == ffi::SQLITE_NULL;
        let place = ffi::sqlite3_aggregate_context(ctx, size_of::<i64>() as c_int).cast::<i64>();
        if !place.is_null() && !Arguments::new(count, values).get(0).is_some_and(is_null) {
            *place += by;
        }
    }
}

unsafe extern "C" fn step(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: SQLite calls this.
    unsafe { add(ctx, count, values, 1) };
}

unsafe extern "C" fn inverse(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: SQLite calls this, for a row that was added.
    unsafe { add(ctx, count, values, -1) };
}

unsafe extern "C" fn result(ctx: *mut ffi::sqlite3_context) {
    // SAFETY: SQLite calls this. With a size of 0 it makes no place where no row was added.
    unsafe {
        let place = ffi::sqlite3_aggregate_context(ctx, 0).cast::<i64>();
        ffi::sqlite3_result_int64(ctx, if place.is_null() { 0 } else { *place });
    }
}
