//! Replaces FTS5's auxiliary functions, and gives access to its per-connection cursor counter.

use std::ffi::{CStr, c_char, c_void};
use std::ptr;
use std::ptr::NonNull;

use quorumlite_base::error::{Error, Result};
use rusqlite::{Connection, ffi};

use super::raw_call::run_with_pointer;
use super::{bm25, excerpts};
use crate::runtime::error;

/// The client data key for the address of the cursor counter.
const NEXT_CURSOR: &CStr = c"quorumlite_next_cursor";

/// The start of `Fts5Global`, FTS5's per-connection state.
#[repr(C)]
struct Global {
    api: ffi::fts5_api,
    db: *mut ffi::sqlite3,
    next_cursor: i64,
    /// A linked list, newest first.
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

/// Replaces `bm25()`, `highlight()` and `snippet()`.
///
/// # Errors
/// A local failure, or an unsupported SQLite.
pub(crate) fn install_functions(conn: &Connection) -> Result<()> {
    define_functions(global(conn)?)
}

fn define_functions(global: NonNull<Global>) -> Result<()> {
    define(global, c"bm25", Some(bm25::rank), ptr::null_mut())?;
    for name in [c"highlight", c"snippet"] {
        let original = find(global, name).ok_or_else(unsupported)?;
        define(global, name, Some(excerpts::metered), original as *mut c_void)?;
    }
    Ok(())
}

/// Finds the built-in function, which is the oldest of that name. FTS5 has no API for this.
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

/// Registers an auxiliary function. `state` must be static.
fn define(
    global: NonNull<Global>,
    name: &CStr,
    function: ffi::fts5_extension_function,
    state: *mut c_void,
) -> Result<()> {
    let api = global.as_ptr().cast::<ffi::fts5_api>();
    // SAFETY: the API is that of an open connection, the name is terminated, and nothing is to be released.
    error::check(unsafe {
        let create = (*api).xCreateFunction.ok_or_else(unsupported)?;
        create(api, name.as_ptr(), state, function, None)
    })
}

/// Prepares a connection that writes.
///
/// # Errors
/// As [`install_functions`].
pub(crate) fn install(conn: &Connection) -> Result<()> {
    let global = global(conn)?;
    define_functions(global)?;
    // SAFETY: the handle is open, the name is terminated, and the number lives as long as the connection.
    error::check(unsafe {
        let next = &raw mut (*global.as_ptr()).next_cursor;
        ffi::sqlite3_set_clientdata(conn.handle(), NEXT_CURSOR.as_ptr(), next.cast(), None)
    })
}

/// FTS5's state, which lives as long as `conn` (<https://www.sqlite.org/fts5.html#extending_fts5>).
fn global(conn: &Connection) -> Result<NonNull<Global>> {
    let mut api: *mut Global = ptr::null_mut();
    // SAFETY: `fts5()` writes the address of its API there, which is the beginning of a `Global`.
    unsafe {
        run_with_pointer(conn, c"SELECT fts5(?1)", (&raw mut api).cast(), c"fts5_api_ptr")?;
        NonNull::new(api).filter(|api| (*api.as_ptr()).db == conn.handle()).ok_or_else(unsupported)
    }
}

fn unsupported() -> Error {
    let message = "this SQLite's FTS5 is not supported: use the bundled SQLite";
    error::internal(rusqlite::Error::SqliteFailure(
        ffi::Error::new(ffi::SQLITE_MISUSE),
        Some(message.into()),
    ))
}

/// Restarts the numbering of FTS5 cursors. No statement may be running on `conn`.
pub(crate) fn reset_cursor_numbers(conn: &Connection) {
    // SAFETY: the handle is open and the name is a C string. The data is null or the counter.
    unsafe {
        let next = ffi::sqlite3_get_clientdata(conn.handle(), NEXT_CURSOR.as_ptr()).cast::<i64>();
        if let Some(next) = next.as_mut() {
            *next = 0;
        }
    }
}
