//! Protects the tables in which sqlite-vec stores a `vec0` table.

use quorumlite_base::error::Result;
use rusqlite::{Connection, ffi};

use crate::authorizer::Action;
use crate::error::sqlite_error;

/// Treats the tables of the vectors as SQLite's defensive mode treats shadow tables.
///
/// # Errors
/// `SQLITE_ERROR`, as for those.
pub(crate) fn check_change(action: &Action<'_>) -> Result<()> {
    let table = match action.code {
        ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE => action.first,
        ffi::SQLITE_ALTER_TABLE
        | ffi::SQLITE_CREATE_INDEX
        | ffi::SQLITE_CREATE_TRIGGER
        | ffi::SQLITE_CREATE_TEMP_TRIGGER => action.second.unwrap_or_default(),
        _ => return Ok(()),
    };
    let is_from_module = action.is_running && action.accessor.is_none();
    if holds_vectors(table) && !is_from_module {
        return Err(sqlite_error(format!(
            "table {table} may not be modified: sqlite-vec reserves such names"
        )));
    }
    Ok(())
}

/// Refuses ALTER TABLE on a `vec0` table. That can only be a rename, after which sqlite-vec would
/// not find its rows.
///
/// # Errors
/// `SQLITE_ERROR`.
pub(crate) fn check_alter(sqlite: &Connection, database: &str, table: &str) -> Result<()> {
    if is_vector_table(sqlite, database, table) {
        return Err(sqlite_error(format!(
            "cannot rename the vec0 table {table}: copy its rows to a new table instead"
        )));
    }
    Ok(())
}

/// Whether `table` is a `vec0` table. Each has a table of vectors, whose name is reserved.
pub(crate) fn is_vector_table(sqlite: &Connection, database: &str, table: &str) -> bool {
    let vectors = format!("{table}_vector_chunks00");
    sqlite.table_exists(Some(database), vectors.as_str()) == Ok(true)
}

fn holds_vectors(table: &str) -> bool {
    matches!(
        table.as_bytes(),
        [name @ .., b'0' | b'1', b'0'..=b'9'] if name.ends_with(b"_vector_chunks")
    )
}
