//! Runs the node's own SQL. Its errors are local failures, so the command's limits do not apply.

use std::ffi::c_int;

use quorumlite_base::error::{Error, ErrorKind, Result};
use rusqlite::{CachedStatement, Connection, ffi};

use crate::runtime::budget::Budget;
use crate::runtime::error;
use crate::runtime::error::code_name;
use crate::runtime::memory::MemoryLimit;

/// Runs `f` on the cached statement `sql`, prefixed with [`INTERNAL_MARK`].
///
/// # Errors
/// A local failure.
pub(crate) fn with<T>(
    conn: &Connection,
    sql: &str,
    f: impl FnOnce(&mut CachedStatement<'_>) -> rusqlite::Result<T>,
) -> Result<T> {
    let mut text = String::with_capacity(INTERNAL_MARK.len() + 1 + sql.len());
    text.push_str(INTERNAL_MARK);
    text.push(' ');
    text.push_str(sql);
    let _unbounded = (Budget::suspend(), MemoryLimit::unbounded());
    conn.prepare_cached(&text).and_then(|mut s| f(&mut s)).map_err(error::internal)
}

/// Runs one cached statement without parameters or rows.
pub(crate) fn run(conn: &Connection, sql: &str) -> Result<()> {
    with(conn, sql, |s| s.raw_execute().map(|_| ()))
}

/// Drops an internal table if it exists.
pub(crate) fn drop_table(conn: &Connection, name: &str) -> Result<()> {
    // After a failed write an R*Tree keeps a blob open until the next savepoint, and DROP would fail.
    batch(
        conn,
        &format!("SAVEPOINT quorumlite_drop; RELEASE quorumlite_drop; DROP TABLE IF EXISTS {name}"),
    )
}

/// Runs several statements.
pub(crate) fn batch(conn: &Connection, sql: &str) -> Result<()> {
    let _unbounded = (Budget::suspend(), MemoryLimit::unbounded());
    conn.execute_batch(sql).map_err(error::internal)
}

/// Compiles a statement without running it. Some pragmas take effect during parsing.
pub(crate) fn parse(conn: &Connection, sql: &str) -> Result<()> {
    let _unbounded = (Budget::suspend(), MemoryLimit::unbounded());
    conn.prepare(sql).map(drop).map_err(error::internal)
}

/// Resets all active statements. Only call it before ROLLBACK, as virtual tables do not expect it.
pub(crate) fn reset_statements(conn: &Connection) {
    // SAFETY: the handle is open and exclusive to this thread, and owns each statement.
    unsafe {
        let mut next = ffi::sqlite3_next_stmt(conn.handle(), std::ptr::null_mut());
        while !next.is_null() {
            if ffi::sqlite3_stmt_busy(next) != 0 {
                ffi::sqlite3_reset(next);
            }
            next = ffi::sqlite3_next_stmt(conn.handle(), next);
        }
    }
}

/// Reads a connection's status counter. `what` is one of `SQLITE_DBSTATUS_*`.
pub(crate) fn status(conn: &Connection, what: c_int) -> Result<c_int> {
    let (mut current, mut highest) = (0, 0);
    // SAFETY: the handle is open and exclusive to this thread.
    let rc = unsafe { ffi::sqlite3_db_status(conn.handle(), what, &mut current, &mut highest, 0) };
    match rc {
        ffi::SQLITE_OK => Ok(current),
        _ => Err(node_error("SQLITE_MISUSE", format!("cannot read SQLite status {what}"))),
    }
}

/// A failure of this node itself, never a result of a command.
pub(crate) fn node_error(code: &'static str, message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unavailable, code, message).with_retryable(false)
}

/// The prefix of every cached internal statement.
///
/// A cached statement is not authorized again, so user statements with this prefix are refused.
pub(crate) const INTERNAL_MARK: &str = "/* quorumlite */";

/// The prefix of names that belong to the state machine itself.
pub(crate) const INTERNAL_PREFIX: &str = "_quorumlite_";

/// The query for a lock's lease, which the node sends like a user's query.
pub(crate) const LEASE_QUERY: &str = "SELECT value FROM _quorumlite_meta WHERE key = ?1";

/// What runs in place of [`LEASE_QUERY`], without the authorizer. No parameter reaches other rows.
pub(crate) const ONLY_LEASES: &str =
    "/* quorumlite */ SELECT value FROM _quorumlite_meta WHERE key = ?1 AND key GLOB 'lock:*'";

/// Picks up other connections' schema changes. SELECT does that itself; PRAGMA and EXPLAIN do not.
pub(crate) fn reload_schema(conn: &Connection) -> quorumlite_base::error::Result<()> {
    with(conn, "SELECT 1 FROM sqlite_schema LIMIT 1", |statement| statement.exists([])).map(drop)
}

pub(crate) fn transaction_lost() -> Error {
    node_error("TRANSACTION_LOST", "a statement ended the transaction without an error")
}

pub(crate) fn sqlite_io_error(what: &str, rc: c_int) -> Error {
    if rc == ffi::SQLITE_IOERR_DATA {
        return error::checksum_mismatch(what);
    }
    let advice = match rc & 0xff {
        ffi::SQLITE_FULL => ": the disk is full: free space on the disk of the data directory",
        _ => "",
    };
    node_error(code_name(rc), format!("{what}: {}{advice}", code_name(rc))).with_sqlite_code(rc)
}
