//! What a connection remembers of its full-text indexes, kept away from what is written: where it began depends
//! on when the node was started.
//!
//! FTS5 numbers the cursors of a connection, and gives the number as the value of the column that is called like
//! the table; searching there for `*reads` gives how often the connection has read the index. An index that was
//! just connected does not know yet how often its options were changed, and would write that down as 0.

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;
use std::ptr::NonNull;

use quorumlite_base::error::{Error, Result};
use rusqlite::{Connection, ffi};

use crate::apply::command::transaction_lost;
use crate::exec::execute::Failure;
use crate::functions::{bm25, excerpts, run_with_pointer};
use crate::policy::authorizer::UserStatement;
use crate::runtime::{error, internal};
use crate::sql::{begins_with, identifier, mentions, quote, tokens};

/// Under which a connection keeps where its next cursor's number lies.
const NEXT_CURSOR: &CStr = c"quorumlite_next_cursor";

/// The table from which an index reads its options when it connects: this, after its name.
const OPTIONS: &[u8] = b"_config";

thread_local! {
    /// An index was connected, or may have been on another thread.
    static CONNECTED: Cell<bool> = const { Cell::new(true) };
}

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

/// Whether `sql` may set an option of an index: it names the column `rank`, which has the value.
/// <https://www.sqlite.org/fts5.html#configuration_options>
pub(crate) fn may_set_options(sql: &str) -> bool {
    let writes = ["INSERT", "REPLACE", "WITH"];
    begins_with(sql, &writes)
        && mentions(sql, "rank")
        && tokens(sql).filter_map(identifier).any(|name| name.eq_ignore_ascii_case("rank"))
}

/// Takes note of a table that is read, whoever reads it. `table` is null or a terminated name.
///
/// # Safety
/// It lives as long as this call.
pub(crate) unsafe fn note_read(table: *const c_char) {
    // SAFETY: promised by the caller.
    if !table.is_null() && unsafe { CStr::from_ptr(table) }.to_bytes().ends_with(OPTIONS) {
        CONNECTED.set(true);
    }
}

/// Whether `user`'s statement, which was just compiled, reads the column of an index that is called like it. It needs
/// a connection that remembered nothing when its command began.
pub(crate) fn exposes_connection_state(conn: &Connection, user: &UserStatement) -> Result<bool> {
    let Some(names) = user.named_like_tables().filter(|names| !names.is_empty()) else {
        return Ok(false);
    };
    user.pause();
    let sql = "SELECT 1 FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE AND type = 'table' AND rootpage = 0";
    let found = names.iter().try_fold(false, |found, name| {
        Ok(found || internal::with(conn, sql, |statement| statement.exists([name]))?)
    });
    user.resume();
    found
}

/// To be called before a statement of a write begins to run, on a connection with no other under way.
///
/// # Errors
/// Only this node's own trouble.
pub fn begin(conn: &Connection, user: &UserStatement) -> Result<(), Failure> {
    if CONNECTED.get() {
        user.pause();
        let in_transaction = !conn.is_autocommit();
        read_options(conn)?;
        if in_transaction && conn.is_autocommit() {
            // SQLite has rolled everything back, and would commit what comes now by itself.
            return Err(Failure::Node(transaction_lost()));
        }
        CONNECTED.set(false);
    }
    // SAFETY: the handle is open, and the name terminated. What is kept there is null or points to the number.
    unsafe {
        let next = ffi::sqlite3_get_clientdata(conn.handle(), NEXT_CURSOR.as_ptr()).cast::<i64>();
        if let Some(next) = next.as_mut() {
            *next = 0;
        }
    }
    Ok(())
}

/// Has each index read how often its options were changed, as every search does first, and with that what others have
/// written since.
pub fn read_options(conn: &Connection) -> Result<(), Failure> {
    let indexes = "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage = 0 \
                   AND sql LIKE '%fts5%' ORDER BY name";
    let names = internal::with(conn, indexes, |statement| {
        statement.query_map([], |row| row.get(0))?.collect::<rusqlite::Result<Vec<String>>>()
    });
    for name in names.map_err(Failure::Node)? {
        // Not for a row: its content may be a view of the user's, which runs for as long as it likes. An index that is
        // damaged says so to whoever uses it.
        let look = format!("SELECT 1 FROM main.{}('\"\"')", quote(&name));
        let _ = internal::with(conn, &look, |statement| statement.exists([]));
    }
    Ok(())
}
