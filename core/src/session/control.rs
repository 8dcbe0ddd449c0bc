//! [`Control`]: a parsed transaction control statement
//! (<https://www.sqlite.org/lang_transaction.html>, <https://www.sqlite.org/lang_savepoint.html>).

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_sqlite::{identifier, multiple_statements, tokens};

use crate::transaction::TransactionMode;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Control {
    /// Without a mode, the session's default applies.
    Begin {
        mode: Option<TransactionMode>,
    },
    Commit,
    Rollback,
    Savepoint(String),
    RollbackTo(String),
    Release(String),
}

/// Parses `sql` if it is a transaction control statement.
///
/// # Errors
/// SQLite's syntax errors; `Sql` (`SQL_MULTIPLE_STATEMENTS`) if another statement follows.
pub(crate) fn control(sql: &str) -> Option<Result<Control>> {
    let mut words = Words(tokens(sql).skip_while(|token| *token == ";").peekable());
    let first = words.0.next()?;
    let is = |word: &str| first.eq_ignore_ascii_case(word);
    if is("BEGIN") {
        Some(words.begin())
    } else if is("COMMIT") || is("END") {
        words.take("TRANSACTION");
        Some(words.done(Control::Commit, true))
    } else if is("ROLLBACK") {
        Some(words.rollback())
    } else if is("SAVEPOINT") {
        Some(words.name().and_then(|name| words.done(Control::Savepoint(name), false)))
    } else if is("RELEASE") {
        words.take("SAVEPOINT");
        Some(words.name().and_then(|name| words.done(Control::Release(name), false)))
    } else {
        None
    }
}

struct Words<'a, I: Iterator<Item = &'a str>>(std::iter::Peekable<I>);

impl<'a, I: Iterator<Item = &'a str>> Words<'a, I> {
    fn take(&mut self, word: &str) -> bool {
        self.0.next_if(|token| token.eq_ignore_ascii_case(word)).is_some()
    }

    fn begin(&mut self) -> Result<Control> {
        let modes = [
            ("DEFERRED", TransactionMode::Deferred),
            ("IMMEDIATE", TransactionMode::Immediate),
            ("EXCLUSIVE", TransactionMode::Immediate),
            ("CONCURRENT", TransactionMode::Optimistic),
        ];
        let mode = modes.into_iter().find(|(word, _)| self.take(word)).map(|(_, mode)| mode);
        let named = self.take("TRANSACTION");
        self.done(Control::Begin { mode }, named)
    }

    fn rollback(&mut self) -> Result<Control> {
        let named = self.take("TRANSACTION");
        if named && !self.0.peek().is_some_and(|token| token.eq_ignore_ascii_case("TO")) {
            return self.done(Control::Rollback, true);
        }
        if !self.take("TO") {
            return self.done(Control::Rollback, false);
        }
        self.take("SAVEPOINT");
        let name = self.name()?;
        self.done(Control::RollbackTo(name), false)
    }

    fn name(&mut self) -> Result<String> {
        match self.0.next() {
            None | Some(";") => Err(failed("incomplete input")),
            Some(token) => identifier(token).ok_or_else(|| near(token)),
        }
    }

    /// `named`: SQLite accepts and ignores a transaction name here.
    fn done(&mut self, control: Control, named: bool) -> Result<Control> {
        if named {
            self.0.next_if(|token| identifier(token).is_some());
        }
        match self.0.next() {
            None => Ok(control),
            Some(";") => match self.0.find(|token| *token != ";") {
                None => Ok(control),
                Some(_) => Err(multiple_statements()),
            },
            Some(token) => Err(near(token)),
        }
    }
}

fn near(token: &str) -> Error {
    failed(format!("near \"{token}\": syntax error"))
}

pub(super) fn nothing_to_commit() -> Error {
    failed("cannot commit - no transaction is active")
}

/// An error with SQLite's generic code.
pub(crate) fn failed(message: impl Into<String>) -> Error {
    const SQLITE_ERROR: i32 = 1;
    Error::new(ErrorKind::Sql, "SQLITE_ERROR", message).with_sqlite_code(SQLITE_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The forms that SQLite drivers and tools use.
    #[test]
    fn transaction_control_parses_as_in_sqlite() {
        let begin = |mode| Control::Begin { mode };
        let to = |name: &str| Control::RollbackTo(name.into());
        let savepoint = |name: &str| Control::Savepoint(name.into());
        let release = |name: &str| Control::Release(name.into());
        for (sql, expected) in [
            ("BEGIN", begin(None)),
            ("begin;", begin(None)),
            (" ;; Begin Deferred Transaction ; -- x", begin(Some(TransactionMode::Deferred))),
            ("BEGIN IMMEDIATE; /* up */", begin(Some(TransactionMode::Immediate))),
            ("BEGIN EXCLUSIVE TRANSACTION", begin(Some(TransactionMode::Immediate))),
            ("BEGIN TRANSACTION a", begin(None)),
            ("COMMIT", Control::Commit),
            ("end transaction", Control::Commit),
            ("COMMIT TRANSACTION 'x'", Control::Commit),
            ("ROLLBACK", Control::Rollback),
            ("ROLLBACK TRANSACTION", Control::Rollback),
            ("rollback to savepoint sp0", to("sp0")),
            ("ROLLBACK TRANSACTION TO SAVEPOINT grdb", to("grdb")),
            ("ROLLBACK TO `\t_bs3.\t`", to("\t_bs3.\t")),
            ("SAVEPOINT \"a \"\"b\"\"\"", savepoint("a \"b\"")),
            ("SAVEPOINT [a]", savepoint("a")),
            ("SAVEPOINT é", savepoint("é")),
            ("RELEASE x", release("x")),
            ("release savepoint 'x'", release("x")),
        ] {
            assert_eq!(control(sql).expect(sql).expect(sql), expected, "{sql}");
        }
        for sql in ["SELECT 'BEGIN'", "", ";", "-- BEGIN", "CREATE TABLE begin(a)", "BEGINS"] {
            assert!(control(sql).is_none(), "{sql}");
        }
    }

    #[test]
    fn syntax_errors_match_sqlite() {
        for (sql, message) in [
            ("BEGIN foo", "near \"foo\": syntax error"),
            ("SAVEPOINT", "incomplete input"),
            ("SAVEPOINT ;", "incomplete input"),
            ("SAVEPOINT 5", "near \"5\": syntax error"),
            ("ROLLBACK TO a b", "near \"b\": syntax error"),
        ] {
            let error = control(sql).expect(sql).expect_err(sql);
            assert_eq!((error.code(), error.message()), ("SQLITE_ERROR", message), "{sql}");
        }
        let error = control("BEGIN; SELECT 1").unwrap().unwrap_err();
        assert_eq!(error.code(), "SQL_MULTIPLE_STATEMENTS");
    }
}
