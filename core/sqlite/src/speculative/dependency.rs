//! [`Dependency`]: what a live query reads, and what an applied statement may have changed. A
//! statement can change a query's result only if they have a dependency in common.

use std::collections::BTreeSet;

use quorumlite_base::error::Result;
use rusqlite::{Connection, OptionalExtension};

use crate::exec::program::Program;
use crate::runtime::error::Failure;
use crate::runtime::{error, internal};
use crate::speculative::read_set::RELATED;
use crate::state::settings;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependency {
    /// The schema and the settings, on which every query implicitly depends. A statement with this
    /// dependency may have changed anything, including the dependencies of other statements.
    Schema,
    /// A table, by its lowercase name. Root pages would change with an installed snapshot.
    Table(String),
    /// The tables in which virtual tables store their data.
    ShadowTables,
    /// Changed by every write. For queries whose tables are unknown.
    AnyTable,
}

pub type Dependencies = BTreeSet<Dependency>;

/// What the query `sql` reads.
pub(crate) fn of_query(conn: &Connection, sql: &str) -> Result<Dependencies> {
    match compile(conn, sql)? {
        Some(program) if !program.reads_virtual_table => tables(conn, &program.opened),
        _ => Ok([Dependency::AnyTable].into()),
    }
}

/// What applying `sql` may change.
pub(crate) fn of_write(conn: &Connection, sql: &str) -> Result<Dependencies> {
    if is_bookkeeping(sql) {
        return Ok(Dependencies::new());
    }
    let Some(program) = compile(conn, sql)? else { return Ok([Dependency::Schema].into()) };
    let mut changed = tables(conn, &program.written)?;
    if program.writes_virtual_table {
        changed.insert(Dependency::ShadowTables);
    }
    if !changed.is_empty() {
        changed.insert(Dependency::AnyTable);
    }
    Ok(changed)
}

/// Whether `sql` is a pseudo-pragma that no query can observe, such as a lock's guard.
fn is_bookkeeping(sql: &str) -> bool {
    sql.starts_with("PRAGMA quorumlite_") && settings::request(&sql.into()).is_none()
}

/// As [`Program::of`], but returns local failures, which say nothing about the statement.
fn compile(conn: &Connection, sql: &str) -> Result<Option<Program>> {
    match Program::compile(conn, sql).map_err(error::failure) {
        Err(Failure::Node(error)) => Err(error),
        compiled => Ok(compiled.ok().flatten()),
    }
}

fn tables(conn: &Connection, root_pages: &BTreeSet<i64>) -> Result<Dependencies> {
    let mut tables = Dependencies::new();
    for page in root_pages {
        let table: Option<(bool, String)> = internal::with(conn, RELATED, |related| {
            related.query_row([page], |row| Ok((row.get(1)?, row.get(2)?))).optional()
        })?;
        // `Schema` covers the other pages: `sqlite_schema`, and tables that were just dropped.
        if let Some((may_be_shadow, name)) = table {
            tables.insert(Dependency::Table(name));
            tables.extend(may_be_shadow.then_some(Dependency::ShadowTables));
        }
    }
    Ok(tables)
}
