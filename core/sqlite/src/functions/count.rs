//! A `count()` that visits every row.
//!
//! The built-in `count(*)` scans a whole table in one instruction, which would cost only one step
//! of the budget.

use std::ffi::c_int;
use std::ptr;

use rusqlite::{Connection, ffi};

use super::calls::DETERMINISTIC;
use super::raw_call::RawCall;
use crate::runtime::error;

/// Replaces `count(*)` and `count(X)`. Unlike a rusqlite aggregate, this needs no box per group.
pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    (0..=1).try_for_each(|arguments| {
        // SAFETY: the handle is open, SQLite copies the name, and there is no user data.
        error::check(unsafe {
            ffi::sqlite3_create_window_function(
                conn.handle(),
                c"count".as_ptr(),
                arguments,
                DETERMINISTIC.bits(),
                ptr::null_mut(),
                Some(add::<1>),
                Some(result),
                Some(result),
                Some(add::<-1>),
                None,
            )
        })
    })
}

unsafe extern "C" fn add<const BY: i64>(
    context: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: SQLite passes a running call. The aggregate context starts zeroed, or is null after a
    // failed allocation, which SQLite reports by itself.
    unsafe {
        let total =
            ffi::sqlite3_aggregate_context(context, size_of::<i64>() as c_int).cast::<i64>();
        if !total.is_null() && (count == 0 || !RawCall::new(context, count, values).is_null(0)) {
            *total += BY;
        }
    }
}

unsafe extern "C" fn result(context: *mut ffi::sqlite3_context) {
    // SAFETY: SQLite passes a running call. With size 0 the context is null if no row was added.
    unsafe {
        let total = ffi::sqlite3_aggregate_context(context, 0).cast::<i64>();
        ffi::sqlite3_result_int64(context, total.as_ref().map_or(0, |total| *total));
    }
}
