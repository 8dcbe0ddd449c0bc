//! The errors for statements that are not allowed.

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::ffi;

use crate::runtime::internal::INTERNAL_PREFIX;

/// A refusal before it becomes an error: code and advice.
pub(crate) struct Denial(pub(crate) &'static str, pub(crate) String);

impl Denial {
    pub(crate) fn into_error(self) -> Error {
        match self.0 {
            "SQLITE_ERROR" => sqlite_error(self.1),
            code => Error::new(ErrorKind::Forbidden, code, self.1),
        }
    }

    /// SQLite's error for a missing feature, by which libraries detect what they can use.
    pub(crate) fn no_such(kind: &str, name: &str) -> Denial {
        Denial("SQLITE_ERROR", format!("no such {kind}: {name}"))
    }
}

/// The refusal of a write that was sent as a query.
pub(crate) fn write_in_query() -> Error {
    write_denial().into_error()
}

pub(crate) fn write_denial() -> Denial {
    Denial(
        "FORBIDDEN_WRITE_IN_QUERY",
        "query() only reads, and this statement writes: send it with execute()".into(),
    )
}

pub(crate) fn device_denial() -> Denial {
    Denial(
        "FORBIDDEN_RIGHTS",
        "a device token only allows changes to the rows of the application's tables: use a member \
         of the cluster for the schema, settings, locks and feeds"
            .into(),
    )
}

/// The refusal of VACUUM in a command, which is always applied in a transaction.
pub(crate) fn vacuum() -> Error {
    sqlite_error("cannot VACUUM from within a transaction")
}

/// SQLite's generic error, for a statement that SQLite itself does not see.
pub fn sqlite_error(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Sql, "SQLITE_ERROR", message).with_sqlite_code(ffi::SQLITE_ERROR)
}

/// The refusal of EXPLAIN in a write.
pub(crate) fn explain_in_write() -> Error {
    Denial(
        "FORBIDDEN_STATEMENT",
        "EXPLAIN is read-only, and its output differs between nodes: send it with query()".into(),
    )
    .into_error()
}

/// The refusal of transaction control statements.
pub(crate) fn transaction_control() -> Error {
    transaction_control_denial().into_error()
}

pub(crate) fn transaction_control_denial() -> Denial {
    Denial(
        "FORBIDDEN_TRANSACTION_CONTROL",
        "BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE are not allowed here: every write is a \
         transaction, execute_batch() applies several statements atomically, and transaction() \
         starts an interactive transaction"
            .into(),
    )
}

/// The refusal of ATTACH and DETACH.
pub(crate) fn attach() -> Error {
    attach_denial().into_error()
}

pub(crate) fn attach_denial() -> Denial {
    Denial(
        "FORBIDDEN_ATTACH",
        "ATTACH and DETACH are not supported, because attached files would not be replicated: \
         open a second node for a second database"
            .into(),
    )
}

/// The refusal of temporary tables, views and triggers.
pub(crate) fn temporary() -> Error {
    temp().into_error()
}

/// The refusal of names that belong to the state machine.
pub(crate) fn internal_table() -> Error {
    internal_table_denial().into_error()
}

pub(crate) fn internal_table_denial() -> Denial {
    Denial(
        "FORBIDDEN_INTERNAL_TABLE",
        format!(
            "names that begin with {INTERNAL_PREFIX} are reserved for Quorumlite: choose another \
             name"
        ),
    )
}

pub(crate) fn temp() -> Denial {
    Denial(
        "FORBIDDEN_TEMP",
        "temporary tables, views and triggers are not replicated: create an ordinary one, or use \
         WITH. A session (node.session()) can have its own temporary tables and views"
            .into(),
    )
}
