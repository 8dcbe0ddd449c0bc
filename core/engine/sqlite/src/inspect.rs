//! Describes statements without running them, and checks a database.

use std::collections::BTreeSet;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{ErrorCode, ErrorKind, Result};
use quorumlite_base::params;
use quorumlite_base::statement::Statement;
use rusqlite::ffi;

use crate::connection::{Connection, Limits};
use crate::sql::first_statement;

/// A statement's parameters and result columns, from `Session::describe`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StatementInfo {
    /// The parameter names in order, with their prefixes. `None` for an unnamed parameter.
    pub parameters: Vec<Option<String>>,
    /// The result columns; empty if the statement returns no rows.
    pub columns: Vec<ColumnInfo>,
    /// Whether the statement leaves the database unchanged.
    pub read_only: bool,
    /// The unparsed text after the first statement.
    pub tail: String,
}

/// A result column. For an expression, only the name is set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ColumnInfo {
    /// The name in the result.
    pub name: String,
    /// The type declared in CREATE TABLE.
    pub declared_type: Option<String>,
    /// The name in the source table.
    pub origin: Option<String>,
    /// The source table.
    pub table: Option<String>,
    /// The source database, such as `main`.
    pub database: Option<String>,
}

impl Connection {
    /// Compiles the first statement of `sql`.
    pub fn describe(&mut self, sql: &str, limits: &Limits) -> Result<StatementInfo> {
        let (first, tail) = first_statement(sql);
        if first.is_empty() {
            return Ok(StatementInfo { read_only: true, ..StatementInfo::default() });
        }
        let prepared =
            self.call(limits, |this| this.check_schema().and_then(|()| this.compile(first)))?;
        let column = |column| ColumnInfo {
            name: prepared.column_text(ffi::sqlite3_column_name, column).unwrap_or_default(),
            declared_type: prepared.column_text(ffi::sqlite3_column_decltype, column),
            origin: prepared.column_text(ffi::sqlite3_column_origin_name, column),
            table: prepared.column_text(ffi::sqlite3_column_table_name, column),
            database: prepared.column_text(ffi::sqlite3_column_database_name, column),
        };
        let columns = (0..prepared.column_count()).map(column).collect();
        let parameters = prepared.parameters.clone();
        let read_only = prepared.access.is_read_only;
        Ok(StatementInfo { parameters, columns, read_only, tail: tail.to_owned() })
    }

    /// The tables that a query reads, in lower case, from its bytecode
    /// (<https://www.sqlite.org/opcode.html>). `None` if it may read any, as a virtual table may.
    pub fn tables_read(
        &mut self,
        statement: &Statement,
        limits: &Limits,
    ) -> Result<Option<BTreeSet<String>>> {
        const OWNER: &str = "SELECT lower(tbl_name) FROM sqlite_schema WHERE rootpage = ?";
        let explain = format!("EXPLAIN {}", first_statement(&statement.sql).0);
        let program = match self.execute(&explain, &statement.params, limits) {
            Err(error) if matches!(error.kind(), ErrorKind::Sql | ErrorKind::Forbidden) => {
                return Ok(None);
            }
            program => program?.rows,
        };
        let mut tables = BTreeSet::new();
        for instruction in program.values() {
            match instruction[1].as_str() {
                Some("VOpen") => return Ok(None),
                Some("OpenRead" | "ReopenIdx") => {
                    let owner = self.execute(OWNER, &params![instruction[3].clone()], limits)?.rows;
                    tables.extend(owner.iter().filter_map(|row| row[0].as_str().map(String::from)));
                }
                _ => {}
            }
        }
        Ok(Some(tables).filter(|tables| !tables.is_empty()))
    }

    /// Where the object is, if `statement` is a `CREATE … IF NOT EXISTS` with nothing to do.
    pub fn find_existing(&mut self, statement: &Statement, limits: &Limits) -> Option<Schema> {
        if !crate::sql::begins_with(&statement.sql, &["CREATE"]) {
            return None;
        }
        let program = self.run(&format!("EXPLAIN {}", statement.sql), limits).ok()?;
        // P1 of this instruction is 1 for the temporary database, and P2 is 0 for a read.
        let begins = program.values().iter().filter(|row| row[1].as_str() == Some("Transaction"));
        let begins: Vec<_> = begins.collect();
        if begins.is_empty() || begins.iter().any(|row| row[3].as_i64() != Some(0)) {
            return None;
        }
        let is_temporary = begins.iter().all(|row| row[2].as_i64() == Some(1));
        Some(if is_temporary { Schema::Temporary } else { Schema::Stored })
    }
}

/// The kind of schema that has an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schema {
    /// The schema of a database file.
    Stored,
    /// The connection's own.
    Temporary,
}

/// Runs `PRAGMA quick_check`, and returns the first damage that it finds.
///
/// # Errors
/// The database cannot be read. Functions and collations that only the application has are no
/// error.
pub fn quick_check(connection: &mut Connection, cancel: &Cancel) -> Result<Option<String>> {
    check(connection, &["PRAGMA quick_check(1)"], cancel)
}

/// As [`quick_check`], and also compares the indexes with their tables if that is possible here.
pub fn integrity_check(connection: &mut Connection, cancel: &Cancel) -> Result<Option<String>> {
    check(connection, &["PRAGMA integrity_check(1)", "PRAGMA quick_check(1)"], cancel)
}

/// Runs the first of `pragmas` that compiles.
fn check(connection: &mut Connection, pragmas: &[&str], cancel: &Cancel) -> Result<Option<String>> {
    let Some((pragma, others)) = pragmas.split_first() else { return Ok(None) };
    let limits = Limits { cancel: cancel.clone(), is_lossy: true, ..Limits::none() };
    connection.run("PRAGMA ignore_check_constraints = ON", &limits)?;
    let found = connection.run(pragma, &limits);
    connection.run("PRAGMA ignore_check_constraints = OFF", &Limits::none())?;
    match found {
        Ok(rows) => Ok(rows
            .values()
            .first()
            .and_then(|row| row[0].as_str())
            .filter(|found| *found != "ok")
            .map(String::from)),
        Err(error) if error.code().primary() == ErrorCode::SQLITE_CORRUPT => {
            Ok(Some(error.message().to_owned()))
        }
        Err(error) if error.kind() == ErrorKind::Sql => check(connection, others, cancel),
        Err(error) => Err(error),
    }
}
