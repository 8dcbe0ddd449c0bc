//! What the rules need to know about the main database.

use quorumlite_base::error::Result;
use rusqlite::OptionalExtension;

use crate::authorizer::APPEND_ONLY_TABLE;
use crate::connection::{Connection, Limits};
use crate::error::convert;

/// Any other primary key has an index.
const INTEGER_KEY: &str = "SELECT c.name FROM pragma_table_list(?1) t, pragma_table_info(?1, 'main') c \
    WHERE t.schema = 'main' AND t.type = 'table' AND c.pk \
    AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1, 'main') WHERE origin = 'pk')";
const DEFINITION: &str =
    "SELECT sql FROM main.sqlite_schema WHERE type = ? AND name = ? COLLATE NOCASE";

impl Connection {
    /// Whether the application has declared `table` append-only.
    pub fn is_append_only(&mut self, table: &str) -> Result<bool> {
        Ok(self.append_only_tables()?.iter().any(|name| name.eq_ignore_ascii_case(table)))
    }

    pub(super) fn append_only_tables(&mut self) -> Result<Vec<String>> {
        if self.definition("table", APPEND_ONLY_TABLE)?.is_none() {
            return Ok(Vec::new());
        }
        let rows =
            self.run(&format!("SELECT name FROM main.{APPEND_ONLY_TABLE}"), &Limits::none())?;
        Ok(rows.iter().filter_map(|row| row[0].as_str().map(String::from)).collect())
    }

    /// The INTEGER PRIMARY KEY of `table`, if it is an ordinary table that has one.
    pub(super) fn integer_key(&mut self, table: &str) -> Result<Option<String>> {
        self.find_text(INTEGER_KEY, [table])
    }

    /// The CREATE statement of the object `name`, if that is of this `kind`.
    pub(super) fn definition(&mut self, kind: &str, name: &str) -> Result<Option<String>> {
        self.find_text(DEFINITION, [kind, name])
    }

    fn find_text(&mut self, sql: &str, params: impl rusqlite::Params) -> Result<Option<String>> {
        self.with_sqlite(&Limits::none(), |sqlite| {
            let mut query = sqlite.prepare_cached(sql).map_err(convert)?;
            query.query_row(params, |row| row.get(0)).optional().map_err(convert)
        })
    }
}
