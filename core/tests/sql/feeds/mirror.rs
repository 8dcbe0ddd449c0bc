//! [`Mirror`]: a plain SQLite database that is built only from a feed. `core/sim` includes this
//! file.

use quorumlite::{Change, ChangeOp, Commit, Rows, Value};
use rusqlite::config::DbConfig;
use rusqlite::types::Value as SqliteValue;
use rusqlite::{Connection, params_from_iter};

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Checks the old and new values of each change against its own rows, including their types. It
/// ignores resets, so it suits only workloads whose rows can all be reported.
pub struct Mirror(Connection);

impl Mirror {
    /// Open a node first: it configures SQLite for the process.
    pub fn open() -> Result<Mirror> {
        let conn = Connection::open_in_memory()?;
        // The feed already contains their effects.
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, false)?;
        Ok(Mirror(conn))
    }

    pub fn apply(&self, commit: &Commit) -> Result<()> {
        for change in &commit.changes {
            self.apply_change(change)
                .map_err(|e| format!("position {}: {e}, in {change:?}", commit.position))?;
        }
        Ok(())
    }

    fn apply_change(&self, change: &Change) -> Result<()> {
        let Change { table, before, after, .. } = change;
        match (change.op, before, after, &change.sql) {
            (ChangeOp::Schema, None, None, Some(sql)) => self.0.execute_batch(sql)?,
            (ChangeOp::Insert, None, Some(_), None)
            | (ChangeOp::Update, Some(_), Some(_), None)
            | (ChangeOp::Delete, Some(_), None, None)
            | (ChangeOp::Reset, None, None, None) => {}
            _ => return Err("the fields do not match the operation".into()),
        }
        if let Some(values) = before {
            let row = Row::of(change, change.old_rowid, values);
            self.check_exists(table, &row)?;
            self.query(&format!("DELETE FROM {table} WHERE {}", row.condition()), &row.values)?;
        }
        if let Some(values) = after {
            let row = Row::of(change, change.new_rowid, values);
            self.insert(table, &row)?;
            self.check_exists(table, &row)?;
        }
        Ok(())
    }

    fn insert(&self, table: &str, row: &Row<'_>) -> Result<()> {
        let sql = "SELECT name FROM pragma_table_xinfo(?) WHERE hidden";
        let generated = self.query(sql, &[table.into()])?.concat();
        let fields = row.columns.iter().copied().zip(row.values.iter().cloned());
        let (columns, values): (Vec<&str>, Vec<Value>) =
            fields.filter(|(column, _)| !generated.contains(&Value::from(*column))).unzip();
        let columns = columns.join(", ");
        let marks = vec!["?"; values.len()].join(", ");
        self.query(&format!("INSERT INTO {table}({columns}) VALUES ({marks})"), &values).map(drop)
    }

    /// Compares in Rust, because column affinity would hide a value of the wrong type.
    fn check_exists(&self, table: &str, row: &Row<'_>) -> Result<()> {
        let sql =
            format!("SELECT {} FROM {table} WHERE {}", row.columns.join(", "), row.condition());
        match &self.query(&sql, &row.values)?[..] {
            [found] if *found == row.values => Ok(()),
            found => Err(format!("the mirror has {found:?} instead of {:?}", row.values).into()),
        }
    }

    /// Checks that `sql` returns the rows that it returned on the source, in any order.
    pub fn compare(&self, sql: &str, source: &Rows) -> Result<()> {
        let found = sorted(&self.query(sql, &[])?);
        let expected = sorted(source.values());
        let rows = 0..found.len().max(expected.len());
        match rows.map(|i| (found.get(i), expected.get(i))).find(|(a, b)| a != b) {
            Some((a, b)) => Err(format!("{sql}: the mirror has {a:?}, the source {b:?}").into()),
            None => Ok(()),
        }
    }

    fn query(&self, sql: &str, params: &[Value]) -> Result<Vec<Vec<Value>>> {
        let mut statement = self.0.prepare(sql)?;
        let width = statement.column_count();
        let mut rows = statement.query(params_from_iter(params.iter().map(to_sqlite)))?;
        let mut all = Vec::new();
        while let Some(row) = rows.next()? {
            let values = (0..width).map(|i| row.get(i).map(from_sqlite));
            all.push(values.collect::<rusqlite::Result<Vec<Value>>>()?);
        }
        Ok(all)
    }
}

/// The queries that return the schema and the rows of `tables`.
pub fn content_queries(tables: &[&str]) -> Vec<String> {
    let names = tables.join("', '");
    let schema = format!("SELECT name, sql FROM sqlite_schema WHERE tbl_name IN ('{names}')");
    tables.iter().map(|table| format!("SELECT * FROM {table}")).chain([schema]).collect()
}

/// One side of a change, including the rowid if there is one.
struct Row<'a> {
    columns: Vec<&'a str>,
    values: Vec<Value>,
}

impl<'a> Row<'a> {
    fn of(change: &'a Change, rowid: Option<i64>, values: &[Value]) -> Row<'a> {
        let columns = change.columns.iter().map(String::as_str).chain(rowid.map(|_| "rowid"));
        let values = values.iter().cloned().chain(rowid.map(Value::Integer));
        Row { columns: columns.collect(), values: values.collect() }
    }

    fn condition(&self) -> String {
        self.columns.join(" IS ? AND ") + " IS ?"
    }
}

fn sorted(rows: &[Vec<Value>]) -> Vec<String> {
    let mut lines: Vec<_> = rows.iter().map(|row| format!("{row:?}")).collect();
    lines.sort();
    lines
}

fn to_sqlite(value: &Value) -> SqliteValue {
    match value.clone() {
        Value::Null => SqliteValue::Null,
        Value::Integer(integer) => SqliteValue::Integer(integer),
        Value::Real(real) => SqliteValue::Real(real),
        Value::Text(text) => SqliteValue::Text(text),
        Value::Blob(bytes) => SqliteValue::Blob(bytes),
    }
}

fn from_sqlite(value: SqliteValue) -> Value {
    match value {
        SqliteValue::Null => Value::Null,
        SqliteValue::Integer(integer) => Value::Integer(integer),
        SqliteValue::Real(real) => Value::Real(real),
        SqliteValue::Text(text) => Value::Text(text),
        SqliteValue::Blob(bytes) => Value::Blob(bytes),
    }
}
