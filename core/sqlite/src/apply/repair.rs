//! Rebuilds corrupt indexes, so that a command can be run again.
//!
//! SQLite can leave an index inconsistent with its table when REPLACE triggers a foreign key
//! action. That happens on every node, and the table stays correct.
//!
//! A disk fault can also corrupt an index on one node only. So repairs before a command's first
//! statement count toward no limit. After them all nodes are equal, and any further corruption
//! comes from the command itself.

use std::collections::BTreeSet;

use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::statement::Statement;
use rusqlite::Connection;

use crate::exec::compile;
use crate::runtime::internal;
use crate::sql::{distinct_texts, quote};

/// The maximum number of repairs within one command. Each reruns the command.
const MAX_REPAIRS: usize = 4;

/// The positions of the statements, besides the first, before which indexes are rebuilt.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Repairs(Vec<usize>);

impl Repairs {
    /// Adds a repair before `position`. `None` if that was already tried or there are too many.
    pub(crate) fn with(&self, position: usize) -> Option<Repairs> {
        let is_new = position > 0 && !self.0.contains(&position) && self.0.len() < MAX_REPAIRS;
        is_new.then(|| Repairs(self.0.iter().copied().chain([position]).collect()))
    }

    /// Call this before the statement at `position` runs.
    ///
    /// # Errors
    /// A local failure if a table is corrupt too, since other nodes may be intact.
    pub(crate) fn before(
        &self,
        conn: &Connection,
        statements: &[Statement],
        position: usize,
    ) -> Result<()> {
        match statements.get(position..=position) {
            _ if position == 0 => repair(conn, touched(conn, statements)),
            Some(statement) if self.0.contains(&position) => repair(conn, touched(conn, statement)),
            _ => Ok(()),
        }
    }
}

/// Rebuilds every index.
pub(crate) fn all_tables(conn: &Connection) -> Result<()> {
    let sql = "SELECT tbl_name FROM sqlite_schema WHERE type = 'index'";
    repair(conn, internal::with(conn, sql, |s| s.query_map([], |row| row.get(0))?.collect())?)
}

/// Rebuilds the indexes of `tables`.
fn repair(conn: &Connection, tables: BTreeSet<String>) -> Result<()> {
    for table in tables {
        let sql =
            "SELECT name FROM sqlite_schema WHERE type = 'index' AND tbl_name = ?1 ORDER BY name";
        let indexes: Vec<String> =
            internal::with(conn, sql, |s| s.query_map([&table], |row| row.get(0))?.collect())?;
        // Rebuild one at a time, so that a failure does not affect the others.
        for index in indexes {
            match internal::batch(conn, &format!("REINDEX main.{}", quote(&index))) {
                // Duplicate rows that a corrupt index accepted exist on every node.
                Err(e) if matches!(e.kind(), ErrorKind::Constraint | ErrorKind::Sql) => {}
                done => done?,
            }
        }
    }
    Ok(())
}

/// The tables used, by name. A statement that does not compile yet uses a new table, whose indexes
/// are intact.
fn touched(conn: &Connection, statements: &[Statement]) -> BTreeSet<String> {
    distinct_texts(statements)
        .filter_map(|statement| compile::tables_of(conn, &statement.sql))
        .flat_map(|tables| tables.read.into_iter().chain(tables.written))
        .collect()
}
