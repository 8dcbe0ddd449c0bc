//! Looks up the rows that a device has recorded, in a schema that may have changed since.

use std::collections::BTreeMap;

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use rusqlite::types::{Null, ToSql};
use rusqlite::{OptionalExtension, params_from_iter};

use crate::connection::{Connection, Limits};
use crate::error::convert;
use crate::row_changes::collector::value_of;
use crate::row_changes::fingerprint::row_id;
use crate::row_changes::{ChangedTable, Column, RowChange, RowChanges};
use crate::sql::quote;

const COLUMNS: &str = "SELECT name FROM pragma_table_xinfo(?, 'main')";
const DEFAULT: &str =
    "SELECT dflt_value FROM pragma_table_info(?, 'main') WHERE name = ? AND dflt_value NOT NULL";
/// Without a primary key, each lookup may read the whole table. So more rows share one scan.
const MAX_LOOKUPS_WITHOUT_KEY: usize = 4;

/// The values of a row, if it exists.
type Found = Option<Vec<Value>>;

impl Connection {
    /// For each row of `changes`, the values that the row with its key has now, if there is one. A
    /// column that no longer exists is NULL. An insert without a primary key has no such row.
    pub fn find_rows(&mut self, changes: &RowChanges, limits: &Limits) -> Result<Vec<Found>> {
        let mut by_table = BTreeMap::<usize, Vec<usize>>::new();
        for (position, row) in changes.rows.iter().enumerate() {
            if row.old.is_some() || changes.tables[row.table].has_primary_key {
                by_table.entry(row.table).or_default().push(position);
            }
        }
        let mut all = vec![None; changes.rows.len()];
        self.run("BEGIN", limits)?;
        let found = by_table.into_iter().try_for_each(|(table, positions)| {
            self.call(limits, |this| this.check_schema())?;
            let rows = Vec::from_iter(positions.iter().map(|at| &changes.rows[*at]));
            let found = self.find_rows_of(&changes.tables[table], &rows, limits)?;
            positions.into_iter().zip(found).for_each(|(at, found)| all[at] = found);
            Ok(())
        });
        self.roll_back()?;
        found.map(|()| all)
    }

    /// Finds none if the table or a part of its key no longer exists, or if it is a virtual one.
    pub(super) fn find_rows_of(
        &mut self,
        table: &ChangedTable,
        rows: &[&RowChange],
        limits: &Limits,
    ) -> Result<Vec<Found>> {
        let names = self.find_texts(COLUMNS, [&table.name])?;
        let exists = |column: &Column| names.iter().any(|it| it.eq_ignore_ascii_case(&column.name));
        let key = || table.columns.iter().filter(|column| column.is_key);
        if !table.columns.iter().any(exists) || !key().all(exists) {
            return Ok(vec![None; rows.len()]);
        }
        let value = |it: &Column| if exists(it) { quote(&it.name) } else { "NULL".to_owned() };
        let values = Vec::from_iter(table.columns.iter().map(value)).join(", ");
        let all = format!("SELECT {values} FROM main.{}", quote(&table.name));
        let conditions: String = key().map(|it| format!(" AND {} IS ?", quote(&it.name))).collect();
        self.with_sqlite(limits, |sqlite| {
            if table.has_primary_key || rows.len() <= MAX_LOOKUPS_WITHOUT_KEY {
                look_up(sqlite, &format!("{all} WHERE 1{conditions}"), table, rows)
            } else {
                scan(sqlite, &all, table, rows)
            }
            .map_err(convert)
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

fn look_up(
    sqlite: &rusqlite::Connection,
    sql: &str,
    table: &ChangedTable,
    rows: &[&RowChange],
) -> rusqlite::Result<Vec<Found>> {
    let mut query = sqlite.prepare_cached(sql)?;
    let find = |row: &&RowChange| {
        let key = params_from_iter(table.key(row.first_values()).map(parameter));
        query.query_row(key, |found| values_of(found, table)).optional()
    };
    rows.iter().map(find).collect()
}

fn scan(
    sqlite: &rusqlite::Connection,
    sql: &str,
    table: &ChangedTable,
    rows: &[&RowChange],
) -> rusqlite::Result<Vec<Found>> {
    let ids = Vec::from_iter(rows.iter().map(|row| row_id("", table.key(row.first_values()))));
    let mut by_id: BTreeMap<_, Found> = ids.iter().map(|id| (*id, None)).collect();
    for values in sqlite.prepare(sql)?.query_map([], |found| values_of(found, table))? {
        let values = values?;
        if let Some(found) = by_id.get_mut(&row_id("", table.key(&values))) {
            found.get_or_insert(values);
        }
    }
    Ok(ids.iter().map(|id| by_id[id].clone()).collect())
}

fn values_of(row: &rusqlite::Row<'_>, table: &ChangedTable) -> rusqlite::Result<Vec<Value>> {
    (0..table.columns.len()).map(|at| row.get_ref(at).map(value_of)).collect()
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
