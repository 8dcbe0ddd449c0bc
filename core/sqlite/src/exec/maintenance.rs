//! [`Maintenance`]: statements that a node handles before they become a command.

use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;

use crate::exec::directives::directive;
use crate::policy::refusals::sqlite_error;
use crate::sql::{begins_with, is_one_of, offset_in, only_statement, tokens, trim, unquote};
use crate::state::storage_pragmas::StoragePragma;

/// A statement that is handled specially if it is alone and outside a transaction.
#[derive(Debug, PartialEq, Eq)]
pub enum Maintenance<'a> {
    Vacuum,
    /// `VACUUM INTO`, with the SQL expression of the path.
    VacuumInto(&'a str),
    /// `VACUUM temp`, which does nothing in SQLite either.
    VacuumTemporary,
    /// Sets the mode: 0 for NONE, 1 for FULL and 2 for INCREMENTAL.
    AutoVacuum(i64),
    /// Sets the switch to 0 or 1.
    SecureDelete(i64),
}

impl<'a> Maintenance<'a> {
    /// Parses the last of `statements`, if only directives precede it.
    pub fn of(statements: &'a [Statement]) -> Option<Result<Self>> {
        let (last, before) = statements.split_last()?;
        Self::parse(&last.sql).filter(|_| before.iter().all(|s| directive(s).is_some()))
    }

    /// `None` for any other statement, and SQLite's error for a malformed VACUUM.
    pub fn parse(sql: &'a str) -> Option<Result<Self>> {
        if !begins_with(sql, &["VACUUM", "PRAGMA"]) {
            return None;
        }
        match StoragePragma::parse(sql) {
            Some((StoragePragma::AutoVacuum, mode)) => Some(Ok(Self::AutoVacuum(mode))),
            Some((StoragePragma::SecureDelete, on)) => Some(Ok(Self::SecureDelete(on))),
            _ => begins_with(sql, &["VACUUM"]).then(|| Self::parse_vacuum(sql)),
        }
    }

    /// <https://www.sqlite.org/lang_vacuum.html>
    fn parse_vacuum(sql: &'a str) -> Result<Self> {
        let sql = only_statement(trim(sql))?;
        let mut words = tokens(sql).filter(|word| *word != ";").peekable();
        let near = |word: &str| sqlite_error(format!("near \"{word}\": syntax error"));
        if let Some(word) = words.next().filter(|word| !is_one_of(word, &["VACUUM"])) {
            return Err(near(word));
        }
        let schema = unquote(words.next_if(|word| !is_one_of(word, &["INTO"])).unwrap_or("main"));
        match (words.next(), words.next()) {
            (Some(word), _) if !is_one_of(word, &["INTO"]) => Err(near(word)),
            (Some(_), None) => Err(sqlite_error("incomplete input")),
            _ if schema.eq_ignore_ascii_case("temp") => Ok(Self::VacuumTemporary),
            _ if !schema.eq_ignore_ascii_case("main") => {
                Err(sqlite_error(format!("unknown database {schema}")))
            }
            (_, Some(path)) => Ok(Self::VacuumInto(&sql[offset_in(sql, path)..])),
            (None, None) => Ok(Self::Vacuum),
        }
    }
}
