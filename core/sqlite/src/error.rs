//! Converts SQLite's result codes (<https://www.sqlite.org/rescode.html>) to [`Error`]s.

use std::ffi::CStr;

use quorumlite_base::error::{Error, ErrorKind};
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
    let error = |kind| Error::new(kind, code_name(code), &message);
    let error = match code & 0xff {
        ffi::SQLITE_CONSTRAINT => error(ErrorKind::Constraint),
        _ if code == ffi::SQLITE_BUSY_SNAPSHOT => {
            let message = "database is locked: a concurrent write has changed what the transaction has read: run it again, or begin it with BEGIN IMMEDIATE";
            Error::new(ErrorKind::Conflict, "CONFLICT", message)
        }
        ffi::SQLITE_BUSY => error(ErrorKind::Busy).with_advice("another transaction has kept the write lock for too long. Keep transactions short, or allow more time"),
        ffi::SQLITE_READONLY => error(ErrorKind::Forbidden),
        // These report data that contradicts itself, such as an outdated full-text index.
        _ if matches!(code, ffi::SQLITE_CORRUPT_VTAB | ffi::SQLITE_CORRUPT_SEQUENCE) => error(ErrorKind::Sql),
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

/// The error of a commit that violates a deferred foreign key.
pub fn deferred_violation() -> Error {
    from_code(ffi::SQLITE_CONSTRAINT_FOREIGNKEY, "FOREIGN KEY constraint failed".into())
}

/// The error of a write that was sent as a query.
pub fn write_in_query() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_WRITE_IN_QUERY",
        "query() only reads, and this statement writes: send it with execute()",
    )
}

pub(crate) fn too_much_memory() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_MUCH_MEMORY",
        "the statement exceeds the memory limit: process fewer or smaller values per statement, and nest fewer views",
    )
}

/// Adds to `error` which of `count` statements has failed, if there are several. `position` counts from 0.
pub fn locate(error: Error, position: usize, count: usize) -> Error {
    if count > 1 { error.context(format_args!("statement {}", position + 1)) } else { error }
}

/// Splits the error of a batch into the one-based number of the failed statement and the rest of the message.
pub fn location(error: &Error) -> Option<(usize, &str)> {
    let (number, message) = error.message().strip_prefix("statement ")?.split_once(": ")?;
    Some((number.parse().ok()?, message))
}

macro_rules! code_names {
    ($($name:ident),* $(,)?) => {
        /// The name of an extended result code (<https://www.sqlite.org/rescode.html>), or of its
        /// primary code if the extended one is unknown.
        pub(crate) fn code_name(code: i32) -> &'static str {
            match code {
                $(ffi::$name => stringify!($name),)*
                _ if code > 0xff => code_name(code & 0xff),
                _ => "SQLITE_UNKNOWN",
            }
        }
    };
}

code_names! {
    SQLITE_OK, SQLITE_ERROR, SQLITE_INTERNAL, SQLITE_PERM, SQLITE_ABORT, SQLITE_BUSY,
    SQLITE_LOCKED, SQLITE_NOMEM, SQLITE_READONLY, SQLITE_INTERRUPT, SQLITE_IOERR, SQLITE_CORRUPT,
    SQLITE_NOTFOUND, SQLITE_FULL, SQLITE_CANTOPEN, SQLITE_PROTOCOL, SQLITE_EMPTY, SQLITE_SCHEMA,
    SQLITE_TOOBIG, SQLITE_CONSTRAINT, SQLITE_MISMATCH, SQLITE_MISUSE, SQLITE_NOLFS, SQLITE_AUTH,
    SQLITE_FORMAT, SQLITE_RANGE, SQLITE_NOTADB, SQLITE_NOTICE, SQLITE_WARNING, SQLITE_ROW,
    SQLITE_DONE,
    SQLITE_ERROR_MISSING_COLLSEQ, SQLITE_ERROR_RETRY, SQLITE_ERROR_SNAPSHOT,
    SQLITE_ERROR_RESERVESIZE, SQLITE_ERROR_KEY, SQLITE_ERROR_UNABLE,
    SQLITE_IOERR_READ, SQLITE_IOERR_SHORT_READ, SQLITE_IOERR_WRITE, SQLITE_IOERR_FSYNC,
    SQLITE_IOERR_DIR_FSYNC, SQLITE_IOERR_TRUNCATE, SQLITE_IOERR_FSTAT, SQLITE_IOERR_UNLOCK,
    SQLITE_IOERR_RDLOCK, SQLITE_IOERR_DELETE, SQLITE_IOERR_BLOCKED, SQLITE_IOERR_NOMEM,
    SQLITE_IOERR_ACCESS, SQLITE_IOERR_CHECKRESERVEDLOCK, SQLITE_IOERR_LOCK, SQLITE_IOERR_CLOSE,
    SQLITE_IOERR_DIR_CLOSE, SQLITE_IOERR_SHMOPEN, SQLITE_IOERR_SHMSIZE, SQLITE_IOERR_SHMLOCK,
    SQLITE_IOERR_SHMMAP, SQLITE_IOERR_SEEK, SQLITE_IOERR_DELETE_NOENT, SQLITE_IOERR_MMAP,
    SQLITE_IOERR_GETTEMPPATH, SQLITE_IOERR_CONVPATH, SQLITE_IOERR_VNODE, SQLITE_IOERR_AUTH,
    SQLITE_IOERR_BEGIN_ATOMIC, SQLITE_IOERR_COMMIT_ATOMIC, SQLITE_IOERR_ROLLBACK_ATOMIC,
    SQLITE_IOERR_DATA, SQLITE_IOERR_CORRUPTFS, SQLITE_IOERR_IN_PAGE, SQLITE_IOERR_BADKEY,
    SQLITE_IOERR_CODEC,
    SQLITE_LOCKED_SHAREDCACHE, SQLITE_LOCKED_VTAB,
    SQLITE_BUSY_RECOVERY, SQLITE_BUSY_SNAPSHOT, SQLITE_BUSY_TIMEOUT,
    SQLITE_CANTOPEN_NOTEMPDIR, SQLITE_CANTOPEN_ISDIR, SQLITE_CANTOPEN_FULLPATH,
    SQLITE_CANTOPEN_CONVPATH, SQLITE_CANTOPEN_DIRTYWAL, SQLITE_CANTOPEN_SYMLINK,
    SQLITE_CORRUPT_VTAB, SQLITE_CORRUPT_SEQUENCE, SQLITE_CORRUPT_INDEX,
    SQLITE_READONLY_RECOVERY, SQLITE_READONLY_CANTLOCK, SQLITE_READONLY_ROLLBACK,
    SQLITE_READONLY_DBMOVED, SQLITE_READONLY_CANTINIT, SQLITE_READONLY_DIRECTORY,
    SQLITE_ABORT_ROLLBACK,
    SQLITE_CONSTRAINT_CHECK, SQLITE_CONSTRAINT_COMMITHOOK, SQLITE_CONSTRAINT_FOREIGNKEY,
    SQLITE_CONSTRAINT_FUNCTION, SQLITE_CONSTRAINT_NOTNULL, SQLITE_CONSTRAINT_PRIMARYKEY,
    SQLITE_CONSTRAINT_TRIGGER, SQLITE_CONSTRAINT_UNIQUE, SQLITE_CONSTRAINT_VTAB,
    SQLITE_CONSTRAINT_ROWID, SQLITE_CONSTRAINT_PINNED, SQLITE_CONSTRAINT_DATATYPE,
    SQLITE_NOTICE_RECOVER_WAL, SQLITE_NOTICE_RECOVER_ROLLBACK, SQLITE_NOTICE_RBU,
    SQLITE_WARNING_AUTOINDEX, SQLITE_AUTH_USER, SQLITE_OK_LOAD_PERMANENTLY, SQLITE_OK_SYMLINK,
}
