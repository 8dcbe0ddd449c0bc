//! Dumps the database as SQL for SQLite's shell or `execute_script_file`.
//!
//! The format is that of `.dump` (<https://www.sqlite.org/cli.html>), plus rowids, `user_version`
//! and `application_id`. Full-text tables include their index, since contentless ones cannot be
//! rebuilt. Vector tables include their chunks, so that the dump runs without sqlite-vec.
//! R*Trees are refilled.

use std::collections::HashSet;
use std::io::Write;
use std::path::Path;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use quorumlite_base::host::disk::backup_failed;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, OptionalExtension, Row};

use crate::functions;
use crate::policy::{modules, schema};
use crate::runtime::internal;
use crate::sql::{module_of, quote, shadow_tables, tokens};
use crate::storage::content_hash::rowid_name;
use crate::storage::private_copy::{check_cancelled, on_copy};

/// Dumps the closed database `copy` to `out`, which errors call `to`. A non-empty `only` selects
/// tables by `LIKE` pattern, along with their dependent objects.
///
/// # Errors
/// `BACKUP_FAILED`; cancellation.
pub fn dump(
    copy: &Path,
    only: &[String],
    out: impl Write,
    to: &Path,
    cancel: &Cancel,
) -> Result<()> {
    let prepare = |conn: &Connection| {
        functions::install(conn)?;
        modules::install(conn)
    };
    on_copy(copy, cancel, prepare, |conn| Dump { conn, out, to, cancel }.run(only))
}

struct Dump<'a, W> {
    conn: &'a Connection,
    out: W,
    to: &'a Path,
    cancel: &'a Cancel,
}

/// A table, index, view or trigger in the schema.
struct Object {
    kind: String,
    name: String,
    sql: String,
    /// Set for virtual tables.
    module: Option<String>,
}

impl Object {
    fn of(row: &Row<'_>) -> rusqlite::Result<Object> {
        let sql: String = row.get(2)?;
        let module = (row.get::<_, i64>(3)? == 0).then(|| module_of(&sql));
        Ok(Object { kind: row.get(0)?, name: row.get(1)?, sql, module })
    }
}

impl<W: Write> Dump<'_, W> {
    fn run(&mut self, only: &[String]) -> Result<()> {
        self.write("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n")?;
        for name in ["user_version", "application_id"] {
            let pragma = format!("PRAGMA {name}");
            let number: i64 =
                internal::with(self.conn, &pragma, |s| s.query_row([], |row| row.get(0)))?;
            if number != 0 && only.is_empty() {
                self.write(&format!("{pragma}={number};\n"))?;
            }
        }
        // Virtual tables precede their shadow tables, even if VACUUM moved them last. Views and
        // triggers have no root page either.
        let schema = "SELECT type, name, sql, iif(type = 'table', rootpage, 1) AS page FROM sqlite_schema \
                      WHERE sql NOT NULL ORDER BY type <> 'table', page > 0, rowid";
        let mut schema: Vec<Object> =
            internal::with(self.conn, schema, |s| s.query_map([], Object::of)?.collect())?;
        let counts = schema.iter().any(|object| object.name == "sqlite_sequence");
        if !only.is_empty() {
            let chosen = self.chosen(only)?;
            schema.retain(|object| chosen.contains(&object.name));
        }
        let is_rtree_shadow = |name: &str| {
            schema.iter().filter(|o| o.module.as_deref().is_some_and(is_rtree)).any(|tree| {
                let shadow = name.strip_prefix(&*tree.name);
                shadow.is_some_and(|end| ["_node", "_parent", "_rowid"].contains(&end))
            })
        };
        let mut writes_schema = false;
        for object in &schema {
            let Object { kind, name, sql, module } = object;
            match module.as_deref() {
                Some("fts3" | "fts4" | "fts5" | "vec0") => {
                    if !writes_schema {
                        self.write("PRAGMA writable_schema=ON;\n")?;
                        writes_schema = true;
                    }
                    // Between the arguments, a carriage return is just whitespace.
                    let (name, sql) = (text(name), text(&sql.replace('\r', " ")));
                    self.write(&format!(
                        "INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)\
                         VALUES('table',{name},{name},0,{sql});\n"
                    ))?;
                }
                Some(module) => {
                    self.create(sql)?;
                    if is_rtree(module) {
                        self.rows(name, None)?;
                    }
                }
                None if name.starts_with("sqlite_") || is_rtree_shadow(name) => {}
                None => {
                    self.create(sql)?;
                    if kind == "table" {
                        let rowid = self.rowid(name)?;
                        self.rows(name, rowid)?;
                    }
                }
            }
        }
        if writes_schema {
            // Unlike OFF, this makes the connection that runs the dump see its virtual tables.
            self.write("PRAGMA writable_schema=RESET;\n")?;
        }
        let has = |name: &str| schema.iter().any(|object| object.name == name);
        if has("sqlite_stat1") {
            self.write("ANALYZE sqlite_master;\n")?;
            self.rows("sqlite_stat1", None)?;
        }
        // The table remains, empty, after the last AUTOINCREMENT table is dropped.
        if has("sqlite_sequence") && self.has_rows("sqlite_sequence")? {
            self.write("DELETE FROM sqlite_sequence;\n")?;
            self.rows("sqlite_sequence", None)?;
        }
        if counts && !has("sqlite_sequence") {
            schema.iter().try_for_each(|object| self.counter(&object.name))?;
        }
        self.write("COMMIT;\n")?;
        self.out.flush().map_err(|e| backup_failed("write", self.to, e))
    }

    /// The names of the tables that are `LIKE` one of `patterns`, and of their dependent objects.
    fn chosen(&self, patterns: &[String]) -> Result<HashSet<String>> {
        let like =
            "SELECT name FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' AND tbl_name LIKE ?1";
        let mut chosen = HashSet::new();
        for pattern in patterns {
            let names: Vec<String> = internal::with(self.conn, like, |s| {
                s.query_map([pattern], |row| row.get(0))?.collect()
            })?;
            chosen.extend(names);
        }
        for (table, module) in schema::virtual_tables(self.conn)? {
            if chosen.contains(&table) {
                chosen.extend(shadow_tables(&table, &module));
            }
        }
        Ok(chosen)
    }

    /// Writes the AUTOINCREMENT counter of `table`, if any, without touching other counters.
    fn counter(&mut self, table: &str) -> Result<()> {
        let find =
            "SELECT CAST(seq AS INTEGER) FROM sqlite_sequence WHERE name = ?1 AND seq NOT NULL";
        let found = internal::with(self.conn, find, |s| {
            s.query_row([table], |row| row.get::<_, i64>(0)).optional()
        })?;
        let (Some(last), table) = (found, text(table)) else { return Ok(()) };
        self.write(&format!(
            "DELETE FROM sqlite_sequence WHERE name={table};\nINSERT INTO sqlite_sequence VALUES({table},{last});\n"
        ))
    }

    fn write(&mut self, text: &str) -> Result<()> {
        self.out.write_all(text.as_bytes()).map_err(|e| backup_failed("write", self.to, e))
    }

    /// Writes a DDL statement, closing any trailing comment before the semicolon.
    fn create(&mut self, sql: &str) -> Result<()> {
        let end = match (sql.rfind("--"), sql.rfind("/*")) {
            (None, None) => ";\n",
            _ if tokens(&format!("{sql};")).last() == Some(";") => ";\n",
            _ if tokens(&format!("{sql}\n;")).last() == Some(";") => "\n;\n",
            _ => "*/;\n",
        };
        self.write(sql)?;
        self.write(end)
    }

    fn has_rows(&self, table: &str) -> Result<bool> {
        internal::with(self.conn, &format!("SELECT 1 FROM {}", quote(table)), |s| s.exists([]))
    }

    /// The names of the table's columns, except generated and hidden ones.
    fn columns(&self, table: &str) -> Result<Vec<String>> {
        let columns = "SELECT name FROM pragma_table_xinfo(?1) WHERE hidden = 0 ORDER BY cid";
        internal::with(self.conn, columns, |s| s.query_map([table], |row| row.get(0))?.collect())
    }

    /// Writes an INSERT for each row, including `rowid` if given.
    fn rows(&mut self, table: &str, rowid: Option<&str>) -> Result<()> {
        let columns = self.columns(table)?;
        let columns = columns.iter().map(|column| quote(column));
        let all: Vec<String> = rowid.map(str::to_string).into_iter().chain(columns).collect();
        let (table, all) = (quote(table), all.join(","));
        let named = if rowid.is_some() { format!("({all})") } else { String::new() };
        let insert = format!("INSERT INTO {table}{named} VALUES(");
        let select = format!("SELECT {all} FROM {table} NOT INDEXED");
        let mut text = String::new();
        let conn = self.conn;
        // Output errors are kept separate from SQLite's.
        let mut written = Ok(());
        internal::with(conn, &select, |s| {
            let count = s.column_count();
            let mut rows = s.raw_query();
            while let Some(row) = rows.next()? {
                text.clear();
                text += &insert;
                for column in 0..count {
                    if column > 0 {
                        text.push(',');
                    }
                    literal(conn, row.get_ref(column)?, &mut text)?;
                }
                text += ");\n";
                written = check_cancelled(self.cancel).and_then(|()| self.write(&text));
                if written.is_err() {
                    break;
                }
            }
            Ok(())
        })?;
        written
    }

    /// The rowid's name, if reloading the rows without it would renumber them.
    fn rowid(&self, table: &str) -> Result<Option<&'static str>> {
        // A primary key without an index is an alias for the rowid.
        let is_column = "SELECT EXISTS (SELECT 1 FROM pragma_table_xinfo(?1) WHERE pk > 0) \
                         AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk')";
        if internal::with(self.conn, is_column, |s| s.query_row([table], |row| row.get(0)))? {
            return Ok(None);
        }
        let columns = self.columns(table)?;
        let Some(rowid) = rowid_name(self.conn, table, columns.iter().map(|name| &**name)) else {
            return Ok(None);
        };
        let table = quote(table);
        let others = format!(
            "SELECT 1 FROM (SELECT count(*) AS n, min({rowid}) AS first, max({rowid}) AS last FROM {table}) \
             WHERE n > 0 AND (first <> 1 OR last <> n)"
        );
        let others = internal::with(self.conn, &others, |s| {
            s.query_row([], |row| row.get::<_, i64>(0)).optional()
        })?;
        Ok(others.map(|_| rowid))
    }
}

fn is_rtree(module: &str) -> bool {
    ["rtree", "rtree_i32"].contains(&module)
}

/// Appends `value` as a literal that SQLite reads back exactly.
fn literal(conn: &Connection, value: ValueRef<'_>, to: &mut String) -> rusqlite::Result<()> {
    match value {
        ValueRef::Null => *to += "NULL",
        ValueRef::Integer(number) => *to += &number.to_string(),
        ValueRef::Real(number) if number.is_infinite() => {
            *to += if number > 0.0 { "1e999" } else { "-1e999" };
        }
        // SQLite prints negative zero without its sign, but parses the sign.
        ValueRef::Real(number) if number == 0.0 && number.is_sign_negative() => *to += "-0.0",
        // `quote()` prints enough digits to round-trip in SQLite.
        ValueRef::Real(number) => {
            let mut quote = conn.prepare_cached("SELECT quote(?1)")?;
            *to += &quote.query_row([number], |row| row.get::<_, String>(0))?;
        }
        ValueRef::Blob(bytes) => hexadecimal(bytes, to),
        ValueRef::Text(bytes) => match std::str::from_utf8(bytes) {
            Ok(found) if !found.contains('\0') => *to += &text(found),
            // A plain literal cannot hold NULs or invalid UTF-8.
            _ => {
                *to += "CAST(";
                hexadecimal(bytes, to);
                *to += " AS TEXT)";
            }
        },
    }
    Ok(())
}

/// Quotes a string. Carriage returns are escaped, since the shell strips them at line ends.
fn text(value: &str) -> String {
    let quoted = format!("'{}'", value.replace('\'', "''"));
    if !value.contains('\r') {
        return quoted;
    }
    let mut escape = "\\r".to_string();
    while value.contains(&escape) {
        escape.push('r');
    }
    format!("replace({},'{escape}',char(13))", quoted.replace('\r', &escape))
}

fn hexadecimal(bytes: &[u8], to: &mut String) {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    *to += "X'";
    for byte in bytes {
        to.push(char::from(DIGITS[usize::from(byte >> 4)]));
        to.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
    to.push('\'');
}
