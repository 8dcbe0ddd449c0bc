//! Looks up the rows that a device has recorded, in a schema that may have changed since.

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use rusqlite::types::{Null, ToSql};
use rusqlite::{OptionalExtension, params_from_iter};

use super::watch::value_of;
use super::{ChangedTable, Column, RowChange, RowChanges};
use crate::connection::{Connection, Limits};
use crate::error::convert;
use crate::sql::quote;

const COLUMNS: &str = "SELECT name FROM pragma_table_xinfo(?, 'main')";
const DEFAULT: &str =
    "SELECT dflt_value FROM pragma_table_info(?, 'main') WHERE name = ? AND dflt_value NOT NULL";

/// The query for a row of one table.
pub(super) struct Finder<'a> {
    table: &'a ChangedTable,
    /// `None` if the table or a part of its key no longer exists.
    sql: Option<String>,
}

impl Connection {
    /// For each row of `changes`, the values that the row with its key has now, if there is one. A
    /// column that no longer exists is NULL.
    pub fn find_rows(
        &mut self,
        changes: &RowChanges,
        limits: &Limits,
    ) -> Result<Vec<Option<Vec<Value>>>> {
        self.run("BEGIN", limits)?;
        let mut find_all = || {
            self.call(limits, |this| this.check_schema())?;
            let finders = changes.tables.iter().map(|table| self.finder(table));
            let finders = finders.collect::<Result<Vec<_>>>()?;
            changes.rows.iter().map(|row| self.find_row(&finders[row.table], row, limits)).collect()
        };
        let found = find_all();
        self.roll_back()?;
        found
    }

    pub(super) fn finder<'a>(&mut self, table: &'a ChangedTable) -> Result<Finder<'a>> {
        let names = self.find_texts(COLUMNS, [&table.name])?;
        let exists = |column: &Column| names.iter().any(|it| it.eq_ignore_ascii_case(&column.name));
        let mut values = String::new();
        let mut condition = String::new();
        for column in &table.columns {
            let name = if exists(column) { quote(&column.name) } else { "NULL".to_owned() };
            values += &format!("{name}, ");
            if column.is_key {
                condition += &format!("{name} IS ? AND ");
            }
        }
        let sql = format!("SELECT {values}1 FROM main.{} WHERE {condition}1", quote(&table.name));
        let has_key = table.columns.iter().all(|column| !column.is_key || exists(column));
        Ok(Finder { table, sql: (has_key && !names.is_empty()).then_some(sql) })
    }

    pub(super) fn find_row(
        &mut self,
        Finder { table, sql }: &Finder<'_>,
        row: &RowChange,
        limits: &Limits,
    ) -> Result<Option<Vec<Value>>> {
        let Some(sql) = sql else { return Ok(None) };
        let key = params_from_iter(table.key(row.first_values()).map(parameter));
        let values = |found: &rusqlite::Row<'_>| {
            (0..table.columns.len()).map(|at| found.get_ref(at).map(value_of)).collect()
        };
        self.with_sqlite(limits, |sqlite| {
            let mut query = sqlite.prepare_cached(sql).map_err(convert)?;
            query.query_row(key, values).optional().map_err(convert)
        })
    }

    /// What `column` has in the rows that were there before it, or NULL if that is not a constant.
    pub(super) fn default_of(&mut self, table: &str, column: &str) -> Result<Value> {
        let Some(expression) = self.find_texts(DEFAULT, [table, column])?.pop() else {
            return Ok(Value::Null);
        };
        let sql = format!("SELECT {expression}");
        self.with_sqlite(&Limits::none(), |sqlite| {
            // SQLite takes a bare word in a DEFAULT for a string.
            let value = sqlite.query_row(&sql, [], |row| row.get_ref(0).map(value_of));
            Ok(value.unwrap_or_default())
        })
    }
}

fn parameter(value: &Value) -> &dyn ToSql {
    match value {
        Value::Null => &Null,
        Value::Integer(integer) => integer,
        Value::Real(real) => real,
        Value::Text(text) => text,
        Value::Blob(blob) => blob,
    }
}
