//! Makes the queries that SQLite generates internally call our replacement functions.
//!
//! `ALTER TABLE` validates existing rows with a nested SELECT that contains the user's expressions.
//! While compiling it, SQLite sets `DBFLAG_PreferBuiltin`, which hides every replacement: `random()`
//! would differ between replicas, and LIKE would ignore the budget. No API controls that flag. But
//! SQLite calls the authorizer for each SELECT before it resolves any name, so the authorizer clears
//! the flag there. SQLite restores its flags after the nested statement.
//!
//! The other nested statements only edit SQLite's own tables and evaluate no user expression.

use std::ffi::{c_int, c_void};

use quorumlite_base::error::Result;
use rusqlite::{Connection, ffi};

use crate::runtime::internal::node_error;

/// `DBFLAG_PreferBuiltin` and `DBFLAG_InternalFunc` in `sqliteInt.h`.
const PREFER_BUILTIN: u32 = 0x02;
const INTERNAL_FUNCTIONS: u32 = 0x20;

/// The start of `struct sqlite3`, up to `mDbFlags`.
#[repr(C)]
struct ConnectionPrefix {
    pointers: [*mut c_void; 5],
    databases: c_int,
    flags: u32,
}

/// The address of the connection's internal flags, valid while it is open.
///
/// # Errors
/// This SQLite stores them elsewhere. The address is verified by having SQLite toggle another flag.
pub(crate) fn flags(conn: &Connection) -> Result<*mut u32> {
    // SAFETY: this thread owns the open connection, which is larger than the prefix. The test
    // control takes only the handle, and its second call undoes the first.
    let (flags, toggled) = unsafe {
        let flags = &raw mut (*conn.handle().cast::<ConnectionPrefix>()).flags;
        let toggle = || {
            ffi::sqlite3_test_control(ffi::SQLITE_TESTCTRL_INTERNAL_FUNCTIONS, conn.handle());
            flags.read()
        };
        (flags, toggle() ^ toggle())
    };
    if toggled != INTERNAL_FUNCTIONS {
        return Err(node_error(
            "SQLITE_MISUSE",
            "this build of SQLite is not supported: use the bundled one",
        ));
    }
    Ok(flags)
}

/// Lets the SELECT that is being compiled find the connection's own functions first.
pub(crate) fn prefer_replacements(flags: &mut u32) {
    *flags &= !PREFER_BUILTIN;
}
