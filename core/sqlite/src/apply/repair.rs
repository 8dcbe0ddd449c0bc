//! Making indexes anew that SQLite has left damaged.
//!
//! It does so on every node alike: `UPDATE OR REPLACE`, where the row that goes takes a foreign key action on the row that
//! is updated, writes what that had before. The content of the tables is sound. Whoever deletes such a row, or comes to it
//! by the index, meets an error, and the command is run again with what is written here.
//!
//! One node alone may have a damaged index, too: its disk did it. So what is done before the command's first statement
//! is not charged to its budget and counts for no bound. After that all nodes have the same, and what is damaged then the
//! command itself has damaged.

use std::collections::BTreeSet;

use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::statement::Statement;
use rusqlite::Connection;

use crate::exec::compile;
use crate::runtime::internal;
use crate::sql::{distinct_texts, quote};

/// In so many places one command may damage an index that it needs later. Each time it is run anew.
const MAX_REPAIRS: usize = 4;

/// Before which statements of a command indexes are made anew, beside the first one.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Repairs(Vec<usize>);

impl Repairs {
    /// With those that the statement at `position` needs, where it has found one damaged. None where that is no help: the
    /// statement itself has damaged it, or there were too many.
    pub(crate) fn with(&self, position: usize) -> Option<Repairs> {
        let is_new = position > 0 && !self.0.contains(&position) && self.0.len() < MAX_REPAIRS;
        is_new.then(|| Repairs(self.0.iter().copied().chain([position]).collect()))
    }

    /// To be called before the statement at `position` runs.
    ///
    /// # Errors
    /// A table is damaged too, which is this node's own trouble: then nothing says that the others fail as well.
    pub(crate) fn before(
        &self,
        conn: &Connection,
        statements: &[Statement],
        position: usize,
    ) -> Result<()> {
        match statements.get(position..=position) {
            _ if position == 0 => repair(conn, statements),
            Some(statement) if self.0.contains(&position) => repair(conn, statement),
            _ => Ok(()),
        }
    }
}

/// Makes the indexes anew of the tables that `statements` read and write.
fn repair(conn: &Connection, statements: &[Statement]) -> Result<()> {
    for table in touched(conn, statements) {
        let sql =
            "SELECT name FROM sqlite_schema WHERE type = 'index' AND tbl_name = ?1 ORDER BY name";
        let indexes: Vec<String> =
            internal::with(conn, sql, |s| s.query_map([&table], |row| row.get(0))?.collect())?;
        // One by one: what cannot be made anew is no hindrance to the others.
        for index in indexes {
            match internal::batch(conn, &format!("REINDEX main.{}", quote(&index))) {
                // Rows that a damaged index has let in twice are there on every node.
                Err(e) if matches!(e.kind(), ErrorKind::Constraint | ErrorKind::Sql) => {}
                done => done?,
            }
        }
    }
    Ok(())
}

/// In the order of their names. What does not compile yet, since the command makes its table first, has no index that was
/// damaged before.
fn touched(conn: &Connection, statements: &[Statement]) -> BTreeSet<String> {
    distinct_texts(statements)
        .filter_map(|statement| compile::tables_of(conn, &statement.sql))
        .flat_map(|tables| tables.read.into_iter().chain(tables.written))
        .collect()
}
