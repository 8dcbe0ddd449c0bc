//! [`Rebuilds`]: refuses to complete a table's rebuild that has cost rows of other tables.
//!
//! With foreign keys on, DROP TABLE runs the `ON DELETE` actions of the table's children
//! (<https://www.sqlite.org/foreignkeys.html#fk_schemacommands>). That may be wanted, but not if
//! the transaction then gives the name to another table.

use quorumlite_base::error::{Error, ErrorCode, Result};
use rusqlite::Connection;

use crate::error::convert;
use crate::sql::{dropped_table, new_table_name};

/// The tables whose DROP has changed rows of their children, in the open transaction.
#[derive(Default)]
pub(crate) struct Rebuilds(Vec<String>);

impl Rebuilds {
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Call this before `sql` runs.
    ///
    /// # Errors
    /// `FORBIDDEN_STATEMENT`, after which the transaction must be rolled back.
    pub(crate) fn check(&mut self, sqlite: &Connection, sql: &str) -> Result<()> {
        if self.0.is_empty() || sqlite.is_autocommit() {
            self.clear();
            return Ok(());
        }
        // An earlier DROP of that name may have been rolled back to a savepoint.
        if let Some(table) = dropped_table(sql) {
            self.0.retain(|dropped| !dropped.eq_ignore_ascii_case(&table));
        }
        let Some(table) = new_table_name(sql) else { return Ok(()) };
        if !self.0.iter().any(|dropped| dropped.eq_ignore_ascii_case(&table)) {
            return Ok(());
        }
        let message = format!(
            "this rebuilds the table {table}, but dropping it has deleted or changed the rows that \
             refer to it, so the transaction was rolled back. To keep them, use migrate(), or \
             begin a script or a session with PRAGMA foreign_keys = OFF. To delete them, run DELETE \
             before DROP TABLE"
        );
        Err(Error::new(ErrorCode::ForbiddenStatement, message))
    }

    /// Call this after a DROP of `table` that has changed more rows than the table had.
    pub(crate) fn note_cascade(&mut self, table: String) {
        self.0.push(table);
    }
}

/// Whether another table has a foreign key to `table`, which need not exist.
pub(crate) fn has_children(sqlite: &Connection, table: &str) -> Result<bool> {
    let sql = "SELECT 1 FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS key \
               WHERE child.type = 'table' AND child.name <> ?1 COLLATE NOCASE \
               AND key.\"table\" = ?1 COLLATE NOCASE";
    sqlite.prepare(sql).and_then(|mut query| query.exists([table])).map_err(convert)
}
