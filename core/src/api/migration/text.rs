//! [`Statements`]: the statements of one migration, including its bookkeeping.
//!
//! The guard, the history row and the change commit atomically. The history is a user table,
//! because it must stay with the schema in backups and loads.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{after_blanks, first_keyword, is_one_of, setting_of, split_first};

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
    /// The settings at the end.
    pub(super) settings: ConnectionSettings,
}

impl Statements {
    /// The history row comes first, so a duplicate attempt fails before it runs anything else.
    ///
    /// # Errors
    /// If the SQL contains a statement that cannot be part of a migration.
    pub(super) fn of(migration: &Migration, guard: Option<String>) -> Result<Statements> {
        let ours = guard.map(Statement::from).into_iter().chain(record(migration));
        let all = ours.map(|statement| (statement, Origin::Internal)).collect();
        let settings = ConnectionSettings::default()
            .with(ConnectionSetting::ForeignKeys, migration.keys_off.then_some(false));
        let mut statements = Statements { all, settings };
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
        match setting_of(sql) {
            // Foreign keys stay off once disabled. Some tools enable them between table rebuilds,
            // and the next DROP would then cascade. A dangling reference, in contrast, is detected
            // at the end.
            Some((ConnectionSetting::ForeignKeys, _)) if self.are_keys_off() => {}
            Some((setting, is_on)) => self.settings = self.settings.with(setting, is_on),
            // The whole migration is one transaction anyway.
            None if is(&["BEGIN", "COMMIT", "END"]) => {}
            None if is(&["ROLLBACK", "SAVEPOINT", "RELEASE"]) => {
                return Err(invalid_migration(
                    "SQL migrations cannot use ROLLBACK or savepoints: write a function",
                ));
            }
            None => self
                .all
                .push((Statement::from(sql).with_settings(self.settings), Origin::Line(line))),
        }
        Ok(())
    }

    pub(super) fn are_keys_off(&self) -> bool {
        self.settings.get(ConnectionSetting::ForeignKeys) == Some(false)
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
