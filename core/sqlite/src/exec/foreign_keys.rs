//! A deterministic `PRAGMA foreign_key_check` for writes. SQLite's visits tables in hash order,
//! which differs between nodes.

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use rusqlite::{Connection, ffi};

use crate::exec::cursor;
use crate::exec::cursor::StatementOutcome;
use crate::policy::request::Role;
use crate::runtime::error::Failure;
use crate::runtime::internal;
use crate::sql::{quote, tokens};

pub(crate) const COLUMNS: [&str; 4] = ["table", "rowid", "parent", "fkid"];

/// A statement that fails its write if any foreign key is violated.
pub const ASSERT_FOREIGN_KEYS: &str = "PRAGMA quorumlite_references_hold";

/// Whether `statement` is `PRAGMA foreign_key_check` without a table.
pub(crate) fn is_full_check(statement: &Statement) -> bool {
    let sql = &*statement.sql;
    // A fast path for most writes.
    if sql.len() > 200 || !statement.params.is_empty() {
        return false;
    }
    let mut words = tokens(sql).filter(|token| *token != ";");
    let mut next = |word: &str| words.next().is_some_and(|w| w.eq_ignore_ascii_case(word));
    next("PRAGMA") && next("foreign_key_check") && words.next().is_none()
}

/// Checks the tables in name order.
///
/// # Errors
/// As [`cursor::step_all`], for the first table whose check fails.
pub(crate) fn check_all(
    conn: &Connection,
    result_limit: usize,
) -> Result<StatementOutcome, Failure> {
    let tables =
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND rootpage > 0 ORDER BY name";
    let names = internal::with(conn, tables, |s| {
        s.query_map([], |row| row.get(0))?.collect::<rusqlite::Result<Vec<String>>>()
    });
    let (mut rows, mut result_bytes) = (Vec::new(), 0);
    for name in names.map_err(Failure::Node)? {
        let sql = format!("PRAGMA foreign_key_check({})", quote(&name));
        let (found, bytes) = cursor::step_all(
            conn,
            &sql.into(),
            Role::Writer,
            result_limit - result_bytes,
            &mut None,
        )?;
        result_bytes += bytes;
        rows.extend(found.into_values());
    }
    let rows = Rows::new(COLUMNS.map(String::from).to_vec(), rows);
    Ok(StatementOutcome { rows, result_bytes, ..StatementOutcome::default() })
}

/// Runs [`ASSERT_FOREIGN_KEYS`].
///
/// # Errors
/// `Constraint`, with the first row that lacks its parent; as [`check_all`].
pub(crate) fn require_all(
    conn: &Connection,
    result_limit: usize,
) -> Result<StatementOutcome, Failure> {
    let found = check_all(conn, result_limit)?.rows;
    let Some(row) = found.get(0) else { return Ok(StatementOutcome::default()) };
    let [table, parent] = [0, 2].map(|column| row[column].as_str().unwrap_or_default());
    let message = format!(
        "FOREIGN KEY constraint failed: a row of {table} refers to one that {parent} does not have ({} in all)",
        found.len()
    );
    let error = Error::new(ErrorKind::Constraint, "SQLITE_CONSTRAINT_FOREIGNKEY", message);
    Err(Failure::Statement(error.with_sqlite_code(ffi::SQLITE_CONSTRAINT_FOREIGNKEY)))
}

/// The error for COMMIT if a deferred foreign key is violated.
pub(crate) fn deferred_violation(conn: &Connection) -> Result<Option<Error>> {
    let is_violated = internal::status(conn, ffi::SQLITE_DBSTATUS_DEFERRED_FKS)? != 0;
    Ok(is_violated.then(|| {
        Error::new(
            ErrorKind::Constraint,
            "SQLITE_CONSTRAINT_FOREIGNKEY",
            "FOREIGN KEY constraint failed",
        )
        .with_sqlite_code(ffi::SQLITE_CONSTRAINT_FOREIGNKEY)
    }))
}

/// Resets SQLite's count of deferred violations. The count can go negative (`REPLACE` into a
/// self-referencing table with `SET NULL`, or rows written with foreign keys off). That would fail
/// a valid command's COMMIT or hide the next command's violation.
pub(crate) fn reset_deferred_violations(conn: &Connection) -> Result<()> {
    // Parsing resets the counters. Running the pragma would invalidate all compiled statements.
    internal::parse(conn, "PRAGMA defer_foreign_keys = OFF")
}
