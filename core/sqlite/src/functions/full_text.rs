//! Replaces FTS5's auxiliary functions, and gives access to its per-connection cursor counter.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;
use std::ptr::NonNull;

use quorumlite_base::error::{Error, Result};
use rusqlite::{Connection, ffi};

use crate::functions::{bm25, excerpts, run_with_pointer};
use crate::runtime::error;

/// Under which a connection keeps where its next cursor's number lies.
const NEXT_CURSOR: &CStr = c"quorumlite_next_cursor";

/// The beginning of what FTS5 keeps for a connection (`Fts5Global` in its source).
#[repr(C)]
struct Global {
    api: ffi::fts5_api,
    db: *mut ffi::sqlite3,
    next_cursor: i64,
    /// The one that was defined last.
    functions: *const Auxiliary,
}

/// One of its functions (`Fts5Auxiliary`).
#[repr(C)]
struct Auxiliary {
    global: *const Global,
    name: *const c_char,
    state: *mut c_void,
    function: ffi::fts5_extension_function,
    release: Option<unsafe extern "C" fn(*mut c_void)>,
    next: *const Auxiliary,
}

/// Has a connection rank as all others do, on every machine, and pay for its excerpts.
///
/// # Errors
/// This node's own, also where SQLite is another one than this was written for.
pub(crate) fn install_functions(conn: &Connection) -> Result<()> {
    define_functions(global(conn)?)
}

fn define_functions(global: NonNull<Global>) -> Result<()> {
    define(global, c"bm25", Some(bm25::rank), ptr::null_mut())?;
    for name in [c"highlight", c"snippet"] {
        let original = find(global, name).ok_or_else(unknown)?;
        define(global, name, Some(excerpts::paid), original as *mut c_void)?;
    }
    Ok(())
}

/// FTS5's own function of that name, which it has defined first. It has no call that tells.
fn find(global: NonNull<Global>, name: &CStr) -> Option<excerpts::Function> {
    // SAFETY: FTS5 keeps the list, and the names in it, as long as the connection is open.
    unsafe {
        let newest = (*global.as_ptr()).functions.as_ref();
        std::iter::successors(newest, |function| function.next.as_ref())
            .take_while(|function| ptr::eq(function.global, global.as_ptr()))
            .filter(|function| CStr::from_ptr(function.name) == name)
            .last()?
            .function
    }
}

/// Puts a function in the place of the one that indexes have under that name. `state` must live for ever.
fn define(
    global: NonNull<Global>,
    name: &CStr,
    function: ffi::fts5_extension_function,
    state: *mut c_void,
) -> Result<()> {
    let api = global.as_ptr().cast::<ffi::fts5_api>();
    // SAFETY: the API is that of an open connection, the name is terminated, and nothing is to be released.
    succeeded(unsafe {
        let create = (*api).xCreateFunction.ok_or_else(unknown)?;
        create(api, name.as_ptr(), state, function, None)
    })
}

fn succeeded(code: c_int) -> Result<()> {
    match code {
        ffi::SQLITE_OK => Ok(()),
        code => Err(error::internal(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None))),
    }
}

/// Prepares a connection that writes.
///
/// # Errors
/// As [`install_functions`].
pub fn install(conn: &Connection) -> Result<()> {
    let global = global(conn)?;
    define_functions(global)?;
    // SAFETY: the handle is open, the name is terminated, and the number lives as long as the connection.
    succeeded(unsafe {
        let next = &raw mut (*global.as_ptr()).next_cursor;
        ffi::sqlite3_set_clientdata(conn.handle(), NEXT_CURSOR.as_ptr(), next.cast(), None)
    })
}

/// It lives as long as `conn`. <https://www.sqlite.org/fts5.html#extending_fts5>
fn global(conn: &Connection) -> Result<NonNull<Global>> {
    let mut api: *mut Global = ptr::null_mut();
    // SAFETY: `fts5()` writes the address of its API there, which is the beginning of a `Global`.
    unsafe {
        run_with_pointer(conn, c"SELECT fts5(?1)", (&raw mut api).cast(), c"fts5_api_ptr")
            .map_err(error::internal)?;
        NonNull::new(api).filter(|api| (*api.as_ptr()).db == conn.handle()).ok_or_else(unknown)
    }
}

fn unknown() -> Error {
    let message = "this version of Quorumlite does not know the full-text search of this SQLite";
    error::internal(rusqlite::Error::SqliteFailure(
        ffi::Error::new(ffi::SQLITE_MISUSE),
        Some(message.into()),
    ))
}

/// Restarts the numbering of FTS5 cursors. No statement may be running on `conn`.
pub(crate) fn reset_cursor_numbers(conn: &Connection) {
    // SAFETY: the handle is open, and the name terminated. What is kept there is null or points to the number.
    unsafe {
        let next = ffi::sqlite3_get_clientdata(conn.handle(), NEXT_CURSOR.as_ptr()).cast::<i64>();
        if let Some(next) = next.as_mut() {
            *next = 0;
        }
    }
}
