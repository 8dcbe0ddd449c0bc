//! [`Statements`]: the statements of one migration, including its bookkeeping.
//!
//! The guard, the history row and the change commit atomically. The history is a user table,
//! because it must stay with the schema in backups and loads.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{after_blanks, first_keyword, is_one_of, split_first};

use super::definition::{Migration, Work, invalid_migration};
use super::history::record;

/// Where a statement comes from.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Internal,
    /// A line of the migration's SQL, counted from 1.
    Line(usize),
}

pub(super) struct Statements {
    pub(super) all: Vec<(Statement, Origin)>,
}

impl Statements {
    /// The history row comes first, so a duplicate attempt fails before it runs anything else.
    ///
    /// # Errors
    /// If the SQL contains a statement that cannot be part of a migration.
    pub(super) fn of(migration: &Migration, guard: Option<String>) -> Result<Statements> {
        let ours = guard.map(Statement::from).into_iter().chain(record(migration));
        let all = ours.map(|statement| (statement, Origin::Internal)).collect();
        let mut statements = Statements { all };
        let Work::Sql(text) = &migration.work else { return Ok(statements) };
        let mut rest = text.trim_start_matches('\u{feff}');
        let mut line = 1;
        loop {
            let next = after_blanks(rest);
            if rest[..rest.len() - next.len()].lines().any(starts_down_section) {
                return Ok(statements);
            }
            if next.is_empty() {
                return Ok(statements);
            }
            line += rest[..rest.len() - next.len()].matches('\n').count();
            let sql;
            (sql, rest) = split_first(next);
            statements.take(sql, line).map_err(|e| Origin::Line(line).of(e))?;
            line += next[..next.len() - rest.len()].matches('\n').count();
        }
    }

    fn take(&mut self, sql: &str, line: usize) -> Result<()> {
        let is = |keywords: &[&str]| is_one_of(first_keyword(sql), keywords);
        if is(&["ROLLBACK", "SAVEPOINT", "RELEASE"]) {
            return Err(invalid_migration(
                "SQL migrations cannot use ROLLBACK or savepoints: write a function",
            ));
        }
        // The whole migration is one transaction anyway.
        if !is(&["BEGIN", "COMMIT", "END"]) {
            self.all.push((Statement::from(sql), Origin::Line(line)));
        }
        Ok(())
    }
}

/// Whether `line` starts the down section of a goose, sql-migrate or dbmate file.
fn starts_down_section(line: &str) -> bool {
    let line: String = line.split_whitespace().collect::<String>().to_ascii_lowercase();
    ["--+goosedown", "--+migratedown", "--migrate:down"].iter().any(|mark| line.starts_with(mark))
}

impl Origin {
    /// Adds the line number, if any, to `error`.
    pub(super) fn of(self, error: Error) -> Error {
        match self {
            Origin::Line(line) => error.context(format_args!("line {line}")),
            Origin::Internal => error,
        }
    }
}
