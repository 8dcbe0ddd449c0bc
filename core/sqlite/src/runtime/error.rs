//! Converts SQLite's result codes to [`Error`]s, and separates deterministic errors from local
//! failures.

use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::disk;
use rusqlite::ffi;

use crate::runtime::{context, limits};
use crate::sql::multiple_statements;

/// Why a statement did not succeed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A deterministic error, which becomes the command's result.
    Statement(Error),
    /// A local failure (disk, memory, a damaged file): it must never become a result, or
    /// replicas would differ. The node has to stop.
    Node(Error),
}

impl Failure {
    /// The error alone. Reads do not need the distinction.
    pub(crate) fn into_error(self) -> Error {
        match self {
            Failure::Statement(error) | Failure::Node(error) => error,
        }
    }
}

/// Classifies a rusqlite error.
pub(crate) fn failure(error: rusqlite::Error) -> Failure {
    use rusqlite::Error as E;
    match error {
        E::SqliteFailure(code, message) => {
            let message = message.unwrap_or_else(|| code.to_string());
            from_code(code.extended_code.get(), message)
        }
        // Omit the offset, which SQLite reports only on the first compilation.
        E::SqlInputError { error, msg, .. } => from_code(error.extended_code.get(), msg),
        E::MultipleStatement => Failure::Statement(multiple_statements()),
        // Other errors mean that we misused rusqlite, so stop rather than diverge.
        other => Failure::Node(
            Error::new(
                ErrorKind::Unavailable,
                "SQLITE_MISUSE",
                format!("unexpected error from SQLite: {other}"),
            )
            .with_retryable(false),
        ),
    }
}

/// Converts the error of an internal statement.
pub(crate) fn internal(error: rusqlite::Error) -> Error {
    failure(error).into_error()
}

/// Converts the result code of a direct call into SQLite, as [`internal`] does.
pub(crate) fn check(code: i32) -> Result<(), Error> {
    match code {
        ffi::SQLITE_OK => Ok(()),
        _ => Err(internal(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None))),
    }
}

/// The error for a page that fails its checksum.
pub(crate) fn checksum_mismatch(what: &str) -> Error {
    let message = format!("{what}: a page of this node's database fails its checksum");
    Error::new(ErrorKind::Corruption, "SQLITE_IOERR_DATA", message)
        .with_sqlite_code(ffi::SQLITE_IOERR_DATA)
}

fn from_code(code: i32, message: String) -> Failure {
    if code == ffi::SQLITE_IOERR_DATA {
        return Failure::Node(checksum_mismatch(&message));
    }
    if let Some(error) = limits::quota_error(code) {
        return Failure::Statement(error);
    }
    let opens = matches!(code & 0xff, ffi::SQLITE_CANTOPEN | ffi::SQLITE_IOERR);
    if opens && context::with(|c| c.too_many_files.take()) {
        return Failure::Node(disk::too_many_files(message).with_sqlite_code(code));
    }
    let kind = kind_of(code);
    let message = truncate_message(message);
    let message = if code & 0xff == ffi::SQLITE_FULL {
        format!("{message}: free space on the disk of the data directory")
    } else {
        message
    };
    let error = Error::new(kind, code_name(code), message).with_sqlite_code(code);
    if is_local(code) {
        Failure::Node(error.with_retryable(false))
    } else {
        Failure::Statement(error)
    }
}

/// The maximum length of a message in bytes. Triggers can raise any text, and hundreds of errors
/// may be buffered.
const MAX_MESSAGE_BYTES: usize = 64 << 10;

fn truncate_message(message: String) -> String {
    match truncate_utf8(&message, MAX_MESSAGE_BYTES) {
        whole if whole.len() == message.len() => message,
        part => format!("{part}…"),
    }
}

/// Whether every node with the same data gets this SQLite error.
pub(crate) fn is_deterministic(error: &Error) -> bool {
    error.sqlite_code().is_some_and(|code| !is_local(code))
}

fn kind_of(code: i32) -> ErrorKind {
    match code & 0xff {
        ffi::SQLITE_CONSTRAINT => ErrorKind::Constraint,
        _ if !is_local(code) => ErrorKind::Sql,
        ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB => ErrorKind::Corruption,
        _ => ErrorKind::Unavailable,
    }
}

/// Whether another node with the same data might get a different result.
///
/// Never list a code that a statement can cause on every node: its log entry would stop the whole
/// cluster, again after each restart.
///
/// That excludes `SQLITE_INTERNAL`, whose only source is "internal query planner error". It depends
/// only on the statement and the schema, and occurs before anything runs.
fn is_local(code: i32) -> bool {
    match code {
        // These report inconsistent data (as in FTS5's integrity-check), which all nodes share.
        ffi::SQLITE_CORRUPT_VTAB | ffi::SQLITE_CORRUPT_SEQUENCE => return false,
        _ => {}
    }
    matches!(
        code & 0xff,
        ffi::SQLITE_PERM
            | ffi::SQLITE_BUSY
            | ffi::SQLITE_NOMEM
            | ffi::SQLITE_READONLY
            | ffi::SQLITE_INTERRUPT
            | ffi::SQLITE_IOERR
            | ffi::SQLITE_CORRUPT
            | ffi::SQLITE_FULL
            | ffi::SQLITE_CANTOPEN
            | ffi::SQLITE_PROTOCOL
            | ffi::SQLITE_MISUSE
            | ffi::SQLITE_NOLFS
            | ffi::SQLITE_NOTADB
    )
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

/// The longest prefix of `text` that fits in `bytes`.
pub(crate) fn truncate_utf8(text: &str, bytes: usize) -> &str {
    let mut end = text.len().min(bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// Whether an index may not match its table.
pub(crate) fn is_corruption(error: &Error) -> bool {
    matches!(error.code(), "SQLITE_CORRUPT" | "SQLITE_CORRUPT_INDEX")
}

pub(crate) fn bad_image(reason: &str) -> Error {
    Error::new(
        ErrorKind::Corruption,
        "BAD_IMAGE",
        format!("the database snapshot is damaged: {reason}; it has to be sent again"),
    )
}

#[cfg(test)]
mod tests {
    use rusqlite::ffi;

    use super::{Failure, from_code};

    #[test]
    fn a_planner_error_does_not_stop_the_node() {
        let message = "internal query planner error".to_string();
        let failure = from_code(ffi::SQLITE_INTERNAL, message);
        assert!(matches!(failure, Failure::Statement(_)), "{failure:?}");
    }
}
