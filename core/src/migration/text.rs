//! [`Statements`]: the statements of one migration, including its bookkeeping.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, after_blanks, location, split_first,
};

use super::definition::{Migration, Work, wrong};
use super::history::record;
use crate::session::{Answer, Control, Settings, control, pragma};

/// Where a statement comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// It says how foreign keys are checked, and errors do not count it.
    Switch,
    Ours,
    /// The text, counted from 1.
    Line(usize),
}

/// See the module's documentation.
pub(super) struct Statements {
    pub(super) all: Vec<(Statement, Origin)>,
    /// Foreign keys are off at the end.
    pub(super) keys_off: bool,
}

impl Statements {
    /// The record goes first: who comes second learns so before anything else is run.
    ///
    /// # Errors
    /// What the text has that cannot be part of one write.
    pub(super) fn of(migration: &Migration, guard: String) -> Result<Statements> {
        let ours = [guard.into()].into_iter().chain(record(migration));
        let all = ours.map(|statement| (statement, Origin::Ours)).collect();
        let mut statements = Statements { all, keys_off: false };
        if migration.keys_off {
            statements.switch_keys(false);
        }
        let Work::Sql(text) = &migration.work else { return Ok(statements) };
        let (mut rest, mut line) = (text.trim_start_matches('\u{feff}'), 1);
        let mut settings = Settings::new(false);
        loop {
            let next = after_blanks(rest);
            if rest[..rest.len() - next.len()].lines().any(begins_way_back) {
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
            // All of it is one transaction anyway.
            Some(Control::Begin { .. } | Control::Commit) => return Ok(()),
            Some(_) => {
                return Err(wrong("a text has no ROLLBACK and no savepoints: write a function"));
            }
        }
        if let Some(pragma) = pragma(sql).transpose()? {
            if let Some(on) = pragma.switches_keys() {
                self.switch_keys(on);
                return Ok(());
            }
            let answer = settings.apply(&pragma, false)?;
            if std::mem::take(&mut settings.defer_foreign_keys) {
                self.all.push((DEFER_FOREIGN_KEYS.into(), Origin::Switch));
            }
            if answer != Answer::Write {
                return Ok(());
            }
        }
        self.all.push((sql.into(), Origin::Line(line)));
        Ok(())
    }

    /// Once off, they stay so. Some tools switch them on after the first of several tables that they rebuild: dropping
    /// the next would then delete the rows that refer to it, whereas a reference left dangling is found at the end.
    fn switch_keys(&mut self, on: bool) {
        if !self.keys_off {
            self.keys_off = !on;
            let switch = if on { FOREIGN_KEYS_ON } else { FOREIGN_KEYS_OFF };
            self.all.push((switch.into(), Origin::Switch));
        }
    }
}

/// Whether it is the comment after which goose, sql-migrate and dbmate have what undoes a migration.
fn begins_way_back(line: &str) -> bool {
    let line: String = line.split_whitespace().collect::<String>().to_ascii_lowercase();
    ["--+goosedown", "--+migratedown", "--migrate:down"].iter().any(|mark| line.starts_with(mark))
}

impl Origin {
    /// Says in `error` that it is about a statement from here.
    pub(super) fn of(self, error: Error) -> Error {
        match self {
            Origin::Line(line) => error.context(format_args!("line {line}")),
            Origin::Switch | Origin::Ours => error,
        }
    }
}

/// Names the line in place of the statement, in the error of a write whose statements had these origins.
pub(super) fn on_line(error: Error, origins: &[Origin]) -> Error {
    let Some((number, message)) = location(&error) else { return error };
    let mut counted = origins.iter().filter(|origin| **origin != Origin::Switch);
    let (origin, message) = (counted.nth(number.saturating_sub(1)), message.to_owned());
    origin.unwrap_or(&Origin::Ours).of(error.with_message(message))
}
