//! The aggregates `any_value()`, `bit_and()`, `bit_or()` and `bit_xor()`.
//!
//! All of them skip NULLs, and return NULL if there is no other value.

use std::ffi::c_int;
use std::ptr::null_mut;

use rusqlite::ffi::{self, sqlite3_context, sqlite3_value};
use rusqlite::functions::{Aggregate, Context};
use rusqlite::{Connection, Result};

use super::calls::{Arguments, DETERMINISTIC};
use crate::error;

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for (name, operator) in [
        ("bit_and", Bitwise(|a, b| a & b)),
        ("bit_or", Bitwise(|a, b| a | b)),
        ("bit_xor", Bitwise(|a, b| a ^ b)),
    ] {
        conn.create_aggregate_function(name, 1, DETERMINISTIC, operator).map_err(error::convert)?;
    }
    let name = c"any_value".as_ptr();
    let flags = DETERMINISTIC.bits();
    // SAFETY: the connection is open, and the two functions form an aggregate of one argument.
    unsafe {
        let db = conn.handle();
        match ffi::sqlite3_create_function_v2(
            db,
            name,
            1,
            flags,
            null_mut(),
            None,
            Some(keep_first),
            Some(return_first),
            None,
        ) {
            ffi::SQLITE_OK => Ok(()),
            _ => Err(error::last_error(db)),
        }
    }
}

struct Bitwise(fn(i64, i64) -> i64);

impl Aggregate<Option<i64>, Option<i64>> for Bitwise {
    fn init(&self, _: &mut Context<'_>) -> Result<Option<i64>> {
        Ok(None)
    }

    fn step(&self, context: &mut Context<'_>, bits: &mut Option<i64>) -> Result<()> {
        *bits = bits.iter().copied().chain(Arguments(context).integer(0)).reduce(self.0);
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, bits: Option<Option<i64>>) -> Result<Option<i64>> {
        Ok(bits.flatten())
    }
}

/// Keeps the first value. This uses the C API, because rusqlite's versions have no common way to
/// return text that is not UTF-8.
unsafe extern "C" fn keep_first(
    context: *mut sqlite3_context,
    _: c_int,
    values: *mut *mut sqlite3_value,
) {
    // SAFETY: SQLite calls this with one value. It fills the aggregate's memory with zeros at first.
    unsafe {
        let size = size_of::<*mut sqlite3_value>() as c_int;
        let first =
            ffi::sqlite3_aggregate_context(context, size).cast::<*mut sqlite3_value>().as_mut();
        let Some(first) = first else { return ffi::sqlite3_result_error_nomem(context) };
        if first.is_null() && ffi::sqlite3_value_type(*values) != ffi::SQLITE_NULL {
            *first = ffi::sqlite3_value_dup(*values);
            if first.is_null() {
                ffi::sqlite3_result_error_nomem(context);
            }
        }
    }
}

unsafe extern "C" fn return_first(context: *mut sqlite3_context) {
    // SAFETY: SQLite calls this once for each aggregate, whose memory only `keep_first` has set.
    unsafe {
        let first =
            ffi::sqlite3_aggregate_context(context, 0).cast::<*mut sqlite3_value>().as_ref();
        if let Some(&first) = first.filter(|first| !first.is_null()) {
            ffi::sqlite3_result_value(context, first);
            ffi::sqlite3_value_free(first);
        }
    }
}
