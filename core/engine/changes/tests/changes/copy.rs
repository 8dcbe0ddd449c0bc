//! [`Replica`]: a database that is built from changes, with plain statements.

use std::collections::BTreeMap;

use quorumlite_base::changes::{Change, ChangeOp};
use quorumlite_base::value::Value;
use rusqlite::config::DbConfig;
use rusqlite::types::Value as Sql;
use rusqlite::{Connection, Params, params_from_iter};

use crate::source::{Source, extend};

pub type Rows = Vec<Vec<Sql>>;

pub fn query(conn: &Connection, sql: &str, params: impl Params) -> Rows {
    let mut statement = conn.prepare_cached(sql).unwrap();
    let rows = statement.query_map(params, |row| {
        (0..row.as_ref().column_count()).map(|column| row.get(column)).collect()
    });
    rows.unwrap().map(Result::unwrap).collect()
}

pub fn texts(conn: &Connection, sql: &str, params: impl Params) -> Vec<String> {
    let mut statement = conn.prepare_cached(sql).unwrap();
    statement.query_map(params, |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

/// The stored columns, and the rowid if there is one. Also the columns that identify a row.
fn columns(conn: &Connection, table: &str) -> (Vec<String>, Vec<String>) {
    let mut all = texts(conn, "SELECT name FROM pragma_table_xinfo(?) WHERE hidden != 2", [table]);
    let mut key = texts(conn, "SELECT name FROM pragma_index_info(?)", [table]);
    if key.is_empty() {
        key.push("rowid".into());
        all.push("rowid".into());
    }
    (all, key)
}

fn rows(conn: &Connection, table: &str) -> Rows {
    let (all, key) = columns(conn, table);
    let all = all.join(", ");
    let key = key.join(", ");
    query(conn, &format!("SELECT {all} FROM {table} NOT INDEXED ORDER BY {key}"), [])
}

/// The rows of the tables of these kinds.
pub fn content(conn: &Connection, kinds: &str) -> BTreeMap<String, Rows> {
    let sql = "SELECT name FROM pragma_table_list WHERE name NOT LIKE 'sqlite%schema'
        AND instr(?, iif(name LIKE 'sqlite%', 'internal', type))";
    texts(conn, sql, [kinds]).into_iter().map(|name| (name.clone(), rows(conn, &name))).collect()
}

fn to_sql(values: &[Value], rowid: Option<i64>) -> Vec<Sql> {
    let convert = |value: &Value| match value.clone() {
        Value::Null => Sql::Null,
        Value::Integer(integer) => Sql::Integer(integer),
        Value::Real(real) => Sql::Real(real),
        Value::Text(text) => Sql::Text(text),
        Value::Blob(bytes) => Sql::Blob(bytes),
    };
    values.iter().map(convert).chain(rowid.map(Sql::Integer)).collect()
}

/// The statements for one table. Their parameters are the values of a row, and then its key.
struct Statements {
    all: Vec<String>,
    key: Vec<usize>,
    select: String,
    insert: String,
    update: String,
    delete: String,
}

impl Statements {
    fn new(conn: &Connection, table: &str) -> Statements {
        let (all, key) = columns(conn, table);
        let generated = texts(conn, "SELECT name FROM pragma_table_xinfo(?) WHERE hidden", [table]);
        let fields = (1..).zip(&all).filter(|(_, name)| !generated.contains(name));
        let (marks, names): (Vec<_>, Vec<_>) = fields.map(|(n, c)| (format!("?{n}"), &**c)).unzip();
        let marks = marks.join(", ");
        let names = names.join(", ");
        let tests = (all.len() + 1..).zip(&key).map(|(n, name)| format!("{name} = ?{n}"));
        let test = tests.collect::<Vec<_>>().join(" AND ");
        Statements {
            key: key.iter().map(|name| all.iter().position(|c| c == name).unwrap()).collect(),
            select: format!("SELECT {} FROM {table} WHERE {test}", all.join(", ")),
            insert: format!("INSERT OR ABORT INTO {table}({names}) VALUES ({marks})"),
            update: format!("UPDATE OR ABORT {table} SET ({names}) = ({marks}) WHERE {test}"),
            delete: format!("DELETE FROM {table} WHERE {test}"),
            all,
        }
    }
}

fn execute(conn: &Connection, sql: &str, values: &[Sql]) -> rusqlite::Result<usize> {
    let mut statement = conn.prepare_cached(sql)?;
    let count = statement.parameter_count();
    statement.execute(params_from_iter(&values[..count]))
}

pub struct Replica(pub Connection);

impl Replica {
    pub fn of(source: &mut Source, foreign_keys: bool) -> Replica {
        let conn = Connection::open_in_memory().unwrap();
        extend(&conn);
        conn.set_prepared_statement_cache_capacity(100);
        conn.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false).unwrap();
        conn.pragma_update(None, "foreign_keys", foreign_keys).unwrap();
        let encoding = texts(&source.conn, "PRAGMA encoding", []);
        conn.pragma_update(None, "encoding", &encoding[0]).unwrap();
        let replica = Replica(conn);
        let changes = source.snapshot();
        replica.apply(&changes, source);
        replica
    }

    /// Checks each old row against its own, and in the end everything against `source`.
    pub fn apply(&self, changes: &[Change], source: &Source) {
        let conn = &self.0;
        let mut tables = BTreeMap::new();
        for change in changes {
            if let Some(sql) = &change.sql {
                conn.execute_batch(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
                tables.clear();
                continue;
            }
            let table = &*change.table;
            let sql = &*tables.entry(table).or_insert_with(|| Statements::new(conn, table));
            if change.op == ChangeOp::Reset {
                // A renamed table must be right without being read again.
                let rename = format!("RENAME TO \"{table}\"");
                let is_renamed =
                    changes.iter().flat_map(|c| &c.sql).any(|sql| sql.ends_with(&rename));
                let kind = texts(conn, "SELECT type FROM pragma_table_list(?)", [table]);
                if kind == ["table"] && !is_renamed {
                    conn.execute(&format!("DELETE FROM {table}"), []).unwrap();
                    for row in rows(&source.conn, table) {
                        execute(conn, &sql.insert, &row).unwrap();
                    }
                }
                continue;
            }
            assert!(sql.all.starts_with(&change.columns));
            let old = change.before.as_ref().map(|values| to_sql(values, change.old_rowid));
            let new = change.after.as_ref().map(|values| to_sql(values, change.new_rowid));
            let mut params = new.clone().or(old.clone()).unwrap();
            if let Some(old) = &old {
                assert!(
                    change.before != change.after
                        || change.old_rowid != change.new_rowid
                        || format!("{:?}", change.before) != format!("{:?}", change.after)
                );
                params.extend(sql.key.iter().map(|place| old[*place].clone()));
                let found = query(conn, &sql.select, params_from_iter(&params));
                assert_eq!(found, std::slice::from_ref(old), "the old row of {table}");
            }
            let statement = match change.op {
                ChangeOp::Insert => &sql.insert,
                ChangeOp::Update => &sql.update,
                _ => &sql.delete,
            };
            let count = execute(conn, statement, &params);
            assert_eq!(count.unwrap_or_else(|error| panic!("{error}: {change:?}")), 1);
        }
        let schema = "SELECT name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite%' ORDER BY 1";
        assert_eq!(query(conn, schema, []), query(&source.conn, schema, []));
        let own = content(conn, "table");
        let expected = content(&source.conn, "table");
        for (table, rows) in own {
            assert!(rows == expected[&table], "the rows of {table} differ");
        }
    }
}
