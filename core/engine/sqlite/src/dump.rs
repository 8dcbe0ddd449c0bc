//! Dumps a database as SQL, for SQLite's shell or `execute_script_file`.
//!
//! The format is that of `.dump` (<https://www.sqlite.org/cli.html>), plus rowids, `user_version`
//! and `application_id`. A virtual table is written as its shadow tables, so the dump needs no
//! module.

use std::fmt::Write as _;
use std::io::Write;
use std::path::Path;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::value::Value;
use rusqlite::types::ValueRef;

use crate::connection::{Connection, Limits};
use crate::error::convert;
use crate::sql::{quote, starts_with, tokens};

/// The kind, name and SQL of each object. Virtual tables precede their shadow tables, even after
/// VACUUM.
const OBJECTS: &str = "SELECT iif(type = 'table' AND rootpage = 0, 'virtual', type) AS kind, \
                       name, sql FROM sqlite_schema WHERE sql NOT NULL ORDER BY kind <> \
                       'virtual', kind <> 'table', rowid";
/// The objects of the tables that match a pattern. sqlite-vec does not declare its numbered shadow
/// tables.
const MATCHING: &str = "SELECT name FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' AND \
                        tbl_name LIKE ?1 UNION SELECT s.name FROM pragma_table_list AS v, \
                        pragma_table_list AS s WHERE v.type = 'virtual' AND v.name LIKE ?1 AND \
                        instr(s.name, v.name || '_') = 1 AND (s.type = 'shadow' OR s.name GLOB \
                        '*[a-z][0-9][0-9]') AND NOT EXISTS (SELECT 1 FROM pragma_table_list AS o \
                        WHERE o.type = 'virtual' AND length(o.name) > length(v.name) AND \
                        instr(s.name, o.name || '_') = 1)";
/// Whether a table has rowids that no column holds. A primary key without an index is the rowid.
const HAS_HIDDEN_ROWID: &str = "SELECT 1 FROM pragma_table_list(?1) WHERE NOT wr AND (\
    NOT EXISTS (SELECT 1 FROM pragma_table_xinfo(?1) WHERE pk > 0) \
    OR EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk'))";

struct Dump<'a> {
    connection: &'a mut Connection,
    limits: &'a Limits,
    out: &'a mut dyn Write,
    name: &'a Path,
}

impl Connection {
    /// Dumps a database that does not change to `out`, which errors call `name`. If there are
    /// `patterns`, only the tables that are `LIKE` one are included, with their indexes and
    /// triggers.
    ///
    /// # Errors
    /// `CONFIG_INVALID` if a pattern matches nothing, `BACKUP_FAILED`, and those of reading.
    pub fn dump(
        &mut self,
        patterns: &[String],
        out: &mut dyn Write,
        name: &Path,
        limits: &Limits,
    ) -> Result<()> {
        Dump { connection: self, limits, out, name }.run(patterns)
    }
}

impl Dump<'_> {
    fn run(&mut self, patterns: &[String]) -> Result<()> {
        self.write("PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n")?;
        for name in ["user_version", "application_id"] {
            if let Value::Integer(number) = self.connection.pragma(name, self.limits)?
                && number != 0
                && patterns.is_empty()
            {
                self.write(&format!("PRAGMA {name}={number};\n"))?;
            }
        }
        let mut objects = self.texts(OBJECTS, None)?;
        let has = |objects: &[Vec<String>], column: usize, text| {
            objects.iter().any(|object| object[column] == text)
        };
        let has_sequences = has(&objects, 1, "sqlite_sequence");
        if !patterns.is_empty() {
            let chosen = patterns.iter().map(|pattern| self.matching(pattern));
            let chosen = chosen.collect::<Result<Vec<_>>>()?.concat();
            objects.retain(|object| chosen.contains(&object[1]));
        }
        let has_virtual = has(&objects, 0, "virtual");
        self.write(if has_virtual { "PRAGMA writable_schema=ON;\n" } else { "" })?;
        for object in objects.iter().filter(|object| !object[1].starts_with("sqlite_")) {
            self.object(&object[0], &object[1], &object[2])?;
        }
        // Unlike OFF, this makes the connection that runs the dump see its virtual tables.
        self.write(if has_virtual { "PRAGMA writable_schema=RESET;\n" } else { "" })?;
        if has(&objects, 1, "sqlite_stat1") {
            self.write("ANALYZE sqlite_master;\n")?;
            self.rows("sqlite_stat1", None)?;
        }
        if has_sequences {
            let counters = "SELECT name, format('%d', seq) FROM sqlite_sequence WHERE seq NOT NULL";
            for counter in
                self.texts(counters, None)?.iter().filter(|row| has(&objects, 1, &row[0]))
            {
                let table = string(&counter[0]);
                let last = &counter[1];
                self.write(&format!("DELETE FROM sqlite_sequence WHERE name={table};\n"))?;
                self.write(&format!("INSERT INTO sqlite_sequence VALUES({table},{last});\n"))?;
            }
        }
        self.write("COMMIT;\n")?;
        self.out.flush().map_err(|e| backup_failed("write", self.name, e))
    }

    /// The names of the objects that `pattern` selects.
    fn matching(&mut self, pattern: &str) -> Result<Vec<String>> {
        let names = self.texts(MATCHING, Some(pattern))?.concat();
        // The rows of SQLite's own tables come with the tables that they describe.
        if names.is_empty() && !starts_with(pattern, "sqlite_") {
            return Err(Error::invalid(format!("no table or view matches {pattern:?}")));
        }
        Ok(names)
    }

    fn object(&mut self, kind: &str, name: &str, sql: &str) -> Result<()> {
        if kind == "virtual" {
            let name = string(name);
            let sql = string(sql);
            return self.write(&format!(
                "INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql)VALUES('table',{name},{name},0,{sql});\n"
            ));
        }
        // The text may end within a comment.
        let closed = [";", "\n;", "*/;"].map(|end| format!("{sql}{end}\n"));
        self.write(
            closed.iter().find(|text| tokens(text).last() == Some(";")).unwrap_or(&closed[0]),
        )?;
        if kind != "table" {
            return Ok(());
        }
        let rowid = self.rowid(name)?;
        self.rows(name, rowid)
    }

    /// The name of the rowid, if loading the rows without it would renumber them.
    fn rowid(&mut self, table: &str) -> Result<Option<&'static str>> {
        let columns =
            self.texts("SELECT lower(name) FROM pragma_table_xinfo(?1)", Some(table))?.concat();
        let name = ["rowid", "_rowid_", "oid"]
            .into_iter()
            .find(|name| columns.iter().all(|column| column != name));
        let is_hidden = !self.texts(HAS_HIDDEN_ROWID, Some(table))?.is_empty();
        let Some(name) = name.filter(|_| is_hidden) else { return Ok(None) };
        let has_gaps = format!(
            "SELECT count(*) FROM {} NOT INDEXED HAVING min({name}) <> 1 OR max({name}) <> \
             count(*)",
            quote(table)
        );
        Ok((!self.texts(&has_gaps, None)?.is_empty()).then_some(name))
    }

    /// Writes an INSERT for each row, without generated columns.
    fn rows(&mut self, table: &str, rowid: Option<&str>) -> Result<()> {
        let columns = "SELECT name FROM pragma_table_xinfo(?1) WHERE hidden = 0 ORDER BY cid";
        let columns = self.texts(columns, Some(table))?.into_iter().map(|row| quote(&row[0]));
        let columns: Vec<String> = rowid.map(String::from).into_iter().chain(columns).collect();
        let table = quote(table);
        let list = columns.join(",");
        let named = rowid.map_or(String::new(), |_| format!("({list})"));
        let insert = format!("INSERT INTO {table}{named} VALUES(");
        let Dump { connection, limits, out, name } = self;
        connection.with_sqlite(limits, |sqlite| {
            let select = format!("SELECT {list} FROM {table} NOT INDEXED");
            let mut select = sqlite.prepare(&select).map_err(convert)?;
            let mut quote = sqlite.prepare_cached("SELECT quote(?1)").map_err(convert)?;
            let mut rows = select.raw_query();
            let mut line = String::new();
            while let Some(row) = rows.next().map_err(convert)? {
                line.clone_from(&insert);
                for column in 0..columns.len() {
                    line += if column > 0 { "," } else { "" };
                    literal(&mut quote, row.get_ref(column).map_err(convert)?, &mut line)
                        .map_err(convert)?;
                }
                line += ");\n";
                out.write_all(line.as_bytes()).map_err(|e| backup_failed("write", name, e))?;
            }
            Ok(())
        })
    }

    /// The rows of a query. Values other than text become empty.
    fn texts(&mut self, sql: &str, argument: Option<&str>) -> Result<Vec<Vec<String>>> {
        let params: Vec<Value> = argument.into_iter().map(Value::from).collect();
        let rows = self.connection.execute(sql, &params.into(), self.limits)?.rows;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        Ok(rows.values().iter().map(|row| row.iter().map(text).collect()).collect())
    }

    fn write(&mut self, text: &str) -> Result<()> {
        self.out.write_all(text.as_bytes()).map_err(|e| backup_failed("write", self.name, e))
    }
}

/// Appends `value` as a literal that SQLite reads back exactly. `quote` calls that SQL function.
fn literal(
    quote: &mut rusqlite::Statement<'_>,
    value: ValueRef<'_>,
    to: &mut String,
) -> rusqlite::Result<()> {
    match value {
        ValueRef::Null => *to += "NULL",
        // Writing to a `String` cannot fail.
        ValueRef::Integer(number) => _ = write!(to, "{number}"),
        ValueRef::Real(number) if number.is_infinite() => {
            *to += if number > 0.0 { "1e999" } else { "-1e999" }
        }
        // SQLite prints negative zero without its sign, but parses the sign.
        ValueRef::Real(number) if number == 0.0 && number.is_sign_negative() => *to += "-0.0",
        // `quote()` prints enough digits for SQLite's own parser.
        ValueRef::Real(number) => quote.query_row([number], |row| {
            *to += row.get_ref(0)?.as_str()?;
            Ok(())
        })?,
        ValueRef::Blob(bytes) => blob(bytes, to),
        ValueRef::Text(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) if memchr::memchr3(b'\'', b'\r', 0, bytes).is_none() => {
                to.extend(["'", text, "'"]);
            }
            Ok(text) => *to += &string(text),
            Err(_) => {
                *to += "CAST(";
                blob(bytes, to);
                *to += " AS TEXT)";
            }
        },
    }
    Ok(())
}

/// Carriage returns are escaped, since the shell strips them at the ends of lines. So are zeros, which
/// end a statement. A cast from a blob would depend on the encoding of the database that loads it.
fn string(text: &str) -> String {
    let mut literal = format!("'{}'", text.replace('\'', "''"));
    for (special, letter) in [('\r', 'r'), ('\0', '0')] {
        if !text.contains(special) {
            continue;
        }
        let mut escape = format!("\\{letter}");
        while text.contains(&escape) {
            escape.push(letter);
        }
        let escaped = literal.replace(special, &escape);
        literal = format!("replace({escaped},'{escape}',char({}))", u32::from(special));
    }
    literal
}

fn blob(bytes: &[u8], to: &mut String) {
    let digit = |half: u8| char::from(b"0123456789ABCDEF"[usize::from(half)]);
    *to += "X'";
    to.extend(bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]));
    to.push('\'');
}
