//! [`Statements`]: the statements of one migration, including its bookkeeping.
//!
//! The guard, the history row and the change commit atomically. The history is a user table,
//! because it must stay with the schema in backups and loads.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, after_blanks, split_first,
};

use super::definition::{Migration, Work, invalid_migration};
use super::history::record;
use crate::session::{Control, PragmaAction, Settings, control, pragma};

/// Where a statement comes from.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Internal,
    /// A line of the migration's SQL, counted from 1.
    Line(usize),
}

pub(super) struct Statements {
    pub(super) all: Vec<(Statement, Origin)>,
    /// Foreign keys are off at the end.
    pub(super) keys_off: bool,
}

impl Statements {
    /// The history row comes first, so a duplicate attempt fails before it runs anything else.
    ///
    /// # Errors
    /// If the SQL contains a statement that cannot be part of a migration.
    pub(super) fn of(migration: &Migration, guard: String) -> Result<Statements> {
        let ours = [guard.into()].into_iter().chain(record(migration));
        let all = ours.map(|statement| (statement, Origin::Internal)).collect();
        let mut statements = Statements { all, keys_off: false };
        if migration.keys_off {
            statements.switch_keys(false);
        }
        let Work::Sql(text) = &migration.work else { return Ok(statements) };
        let (mut rest, mut line) = (text.trim_start_matches('\u{feff}'), 1);
        let mut settings = Settings::new(false);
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
            let taken = statements.take(sql, line, &mut settings);
            taken.map_err(|e| Origin::Line(line).of(e))?;
            line += next[..next.len() - rest.len()].matches('\n').count();
        }
    }

    fn take(&mut self, sql: &str, line: usize, settings: &mut Settings) -> Result<()> {
        match control(sql).transpose()? {
            None => {}
            // The whole migration is one transaction anyway.
            Some(Control::Begin { .. } | Control::Commit) => return Ok(()),
            Some(_) => {
                return Err(invalid_migration(
                    "SQL migrations cannot use ROLLBACK or savepoints: write a function",
                ));
            }
        }
        if let Some(pragma) = pragma(sql).transpose()? {
            if let Some(on) = pragma.foreign_keys_value() {
                self.switch_keys(on);
                return Ok(());
            }
            let answer = settings.apply(&pragma, false)?;
            if std::mem::take(&mut settings.defer_foreign_keys) {
                self.all.push((DEFER_FOREIGN_KEYS.into(), Origin::Internal));
            }
            if answer != PragmaAction::Write {
                return Ok(());
            }
        }
        self.all
            .push((Statement::from(sql).with_settings(settings.connection), Origin::Line(line)));
        Ok(())
    }

    /// Foreign keys stay off once disabled. Some tools enable them between table rebuilds, and the
    /// next DROP would then cascade. A dangling reference, in contrast, is detected at the end.
    fn switch_keys(&mut self, on: bool) {
        if !self.keys_off {
            self.keys_off = !on;
            let switch = if on { FOREIGN_KEYS_ON } else { FOREIGN_KEYS_OFF };
            self.all.push((switch.into(), Origin::Internal));
        }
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
