//! Helpers for SQL functions that use rusqlite's interface.

use rusqlite::functions::FunctionFlags;
use rusqlite::{Error, ffi};

/// Flags of a function that may appear in DEFAULTs, triggers and views, and runs for each row.
pub(super) const VOLATILE: FunctionFlags =
    FunctionFlags::SQLITE_UTF8.union(FunctionFlags::SQLITE_INNOCUOUS);
/// Flags of a function that may also appear in indexes and generated columns.
pub(super) const DETERMINISTIC: FunctionFlags = VOLATILE.union(FunctionFlags::SQLITE_DETERMINISTIC);

/// An error with an SQLite result code, and SQLite's text for that.
pub(super) fn failure(code: i32) -> Error {
    Error::SqliteFailure(ffi::Error::new(code), None)
}

/// The error for an invalid argument.
pub(super) fn invalid_argument(message: String) -> Error {
    Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_ERROR), Some(message))
}
