//! Converts SQLite's result codes (<https://www.sqlite.org/rescode.html>) to [`Error`]s.

use std::ffi::CStr;

use quorumlite_base::error::{Error, ErrorCode, ErrorKind};
use rusqlite::ffi;

/// The limit on a message, in bytes. A trigger can raise any text.
const MAX_MESSAGE_BYTES: usize = 64 << 10;

pub(crate) fn convert(error: rusqlite::Error) -> Error {
    match error {
        rusqlite::Error::SqliteFailure(code, message) => {
            from_code(code.extended_code.into(), message.unwrap_or_else(|| code.to_string()))
        }
        rusqlite::Error::SqlInputError { error, msg, .. } => {
            from_code(error.extended_code.into(), msg)
        }
        other => sqlite_error(other.to_string()),
    }
}

/// # Safety
/// `db` must be an open connection whose last call has failed.
pub(crate) unsafe fn last_error(db: *mut ffi::sqlite3) -> Error {
    // SAFETY: see above. The message is a C string.
    unsafe {
        from_code(
            ffi::sqlite3_extended_errcode(db),
            CStr::from_ptr(ffi::sqlite3_errmsg(db)).to_string_lossy().into_owned(),
        )
    }
}

pub(crate) fn from_code(code: i32, mut message: String) -> Error {
    if let Some(end) = (MAX_MESSAGE_BYTES..message.len()).find(|end| message.is_char_boundary(*end))
    {
        message.replace_range(end.., "…");
    }
    let error = |kind| Error::of_kind(kind, ErrorCode::sqlite(code), &message);
    let error = match code & 0xff {
        ffi::SQLITE_CONSTRAINT => error(ErrorKind::Constraint),
        _ if code == ffi::SQLITE_BUSY_SNAPSHOT => {
            let message = "database is locked: a concurrent write has changed what the \
                           transaction has read: run it again, or begin it with BEGIN IMMEDIATE";
            Error::new(ErrorCode::Conflict, message)
        }
        ffi::SQLITE_BUSY => error(ErrorKind::Busy).with_advice("another transaction has kept the write lock for too long. Keep transactions short, or allow more time"),
        ffi::SQLITE_READONLY => error(ErrorKind::Forbidden),
        // These report data that contradicts itself, such as an outdated full-text index.
        _ if matches!(code, ffi::SQLITE_CORRUPT_VTAB | ffi::SQLITE_CORRUPT_SEQUENCE) => error(ErrorKind::Sql),
        _ if code == ffi::SQLITE_CORRUPT_INDEX => {
            error(ErrorKind::Corruption).with_advice("an index differs from its table: run REINDEX")
        }
        ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB => error(ErrorKind::Corruption),
        ffi::SQLITE_PERM | ffi::SQLITE_IOERR | ffi::SQLITE_CANTOPEN | ffi::SQLITE_PROTOCOL => error(ErrorKind::Unavailable).with_retryable(false),
        _ => error(ErrorKind::Sql),
    };
    error.with_sqlite_code(code)
}

/// SQLite's generic error, for a statement that SQLite itself does not see.
pub fn sqlite_error(message: impl Into<String>) -> Error {
    from_code(ffi::SQLITE_ERROR, message.into())
}

/// The error of a transaction that has waited for the write lock in vain.
pub fn database_locked() -> Error {
    from_code(ffi::SQLITE_BUSY, "database is locked".into())
}

/// The error of a commit that violates a deferred foreign key.
pub fn deferred_violation() -> Error {
    from_code(ffi::SQLITE_CONSTRAINT_FOREIGNKEY, "FOREIGN KEY constraint failed".into())
}

/// The error of a write that was sent as a query.
pub fn write_in_query() -> Error {
    Error::new(
        ErrorCode::ForbiddenWriteInQuery,
        "this statement writes, but query() and read-only transactions and sessions only read: \
         send it with execute(), outside those",
    )
}

pub(crate) fn too_much_memory() -> Error {
    Error::new(
        ErrorCode::SqlInvalid,
        "the statement exceeds the memory limit: process fewer or smaller values per statement, \
         and nest fewer views",
    )
}

/// Adds to `error` which of `count` statements has failed, if there are several. `position` counts
/// from 0.
pub fn locate(error: Error, position: usize, count: usize) -> Error {
    if count > 1 { error.in_statement(position + 1) } else { error }
}
