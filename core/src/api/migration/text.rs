//! [`Statements`]: the statements of one migration, including its bookkeeping.
//!
//! The guard, the history row and the change commit atomically. The history is a user table,
//! because it must stay with the schema in backups and loads.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{after_blanks, first_keyword, is_one_of, split_first};

use super::definition::{Migration, Work, invalid_migration};
use super::history::record;
use super::sections::Sections;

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
        let mut sections = Sections::default();
        let mut is_crlf = false;
        loop {
            let next = after_blanks(rest);
            let gap = &rest[..rest.len() - next.len()];
            sections.read_gap(gap, line)?;
            if next.is_empty() {
                return sections.finish().map(|()| statements);
            }
            line += gap.matches('\n').count();
            let sql;
            (sql, rest) = split_first(next);
            is_crlf = uses_crlf(gap, sql, rest).unwrap_or(is_crlf);
            if sections.includes(sql)? {
                if let Some(twin) = migration.may_undo
                    && !sections.has_up_marker
                    && is_removal(sql)
                {
                    return Err(invalid_migration(format!(
                        "line {line}: by its name, this file undoes migration {twin}. If it does, \
                         end its name with .down.sql, and otherwise begin it with `-- Up`"
                    )));
                }
                // The checksum ignores line ends, so the values must not depend on them.
                let sql = if is_crlf { sql.replace("\r\n", "\n") } else { sql.to_owned() };
                statements.take(&sql, line).map_err(|e| Origin::Line(line).of(e))?;
            }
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

/// Whether the lines around `sql` end in CR LF. `None` if there is no line end outside quotes.
fn uses_crlf(before: &str, sql: &str, rest: &str) -> Option<bool> {
    let after = &rest[..rest.len() - after_blanks(rest).len()];
    let unquoted = sql.split(['\'', '"']).next().unwrap_or_default();
    let (line, _) = [after, unquoted, before].into_iter().find_map(|text| text.split_once('\n'))?;
    Some(line.ends_with('\r'))
}

fn is_removal(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    let drops = || sql.split_whitespace().any(|word| is_one_of(word, &["DROP"]));
    is_one_of(keyword, &["DROP", "DELETE"]) || is_one_of(keyword, &["ALTER"]) && drops()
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
