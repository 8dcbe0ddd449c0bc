//! [`Loader`]: groups a script's statements into transactions, and large transactions into parts.

use std::io::Read;
use std::mem;

use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSetting;
use quorumlite_base::statement::Statement;
use quorumlite_cluster::check_size;
use quorumlite_sqlite::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, ScriptStatement, Statements,
    invalid_script, parameterized, unfinished_script,
};

use super::temporary::TemporaryTables;
use crate::session::{
    Control, PRAGMA_PREFIX, PragmaAction, Settings, Verb, control, keep_children, pragma,
};

pub(super) enum Next {
    /// A read that precedes the first write of its transaction.
    Read(ScriptStatement),
    Write(Part),
    /// Discards the parts since the last commit.
    Rollback,
}

/// Consecutive statements of one transaction.
pub(super) struct Part {
    /// The directives with which the transaction begins.
    pub(super) setup: Vec<Statement>,
    pub(super) statements: Vec<Statement>,
    /// The line of each statement.
    pub(super) lines: Vec<u64>,
    /// This is the transaction's last part.
    pub(super) commits: bool,
}

pub(super) struct Loader<R> {
    source: Statements<R>,
    /// A statement that waits for the commit of those before it.
    held: Option<ScriptStatement>,
    settings: Settings,
    temporary: TemporaryTables,
    statements: Vec<Statement>,
    lines: Vec<u64>,
    bytes: usize,
    /// The foreign key settings to send before the pending statements.
    before: Vec<&'static str>,
    /// Between BEGIN and COMMIT.
    in_transaction: bool,
    /// Foreign keys were disabled after BEGIN: see [`keep_children`].
    foreign_keys_off_ignored: bool,
    /// A part of the current transaction has been returned.
    is_split: bool,
    ended: bool,
}

impl<R: Read> Loader<R> {
    pub(super) fn new(script: R) -> Loader<R> {
        Loader {
            source: Statements::new(script),
            held: None,
            settings: Settings::new(false),
            temporary: TemporaryTables::default(),
            statements: Vec::new(),
            lines: Vec::new(),
            bytes: 0,
            before: Vec::new(),
            in_transaction: false,
            foreign_keys_off_ignored: false,
            is_split: false,
            ended: false,
        }
    }

    /// The next step, or `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Next>> {
        if let Some(ScriptStatement { sql, line }) = self.held.take() {
            self.push(sql.into(), line);
            return Ok(Some(Next::Write(self.part(true))));
        }
        while !self.ended {
            let Some(ScriptStatement { sql, line }) = self.source.next_statement()? else {
                self.ended = true;
                if self.in_transaction {
                    return Err(unfinished_script());
                }
                self.temporary.end()?;
                break;
            };
            if !self.has_writes() && reads(&sql) {
                return Ok(Some(Next::Read(ScriptStatement { sql, line })));
            }
            if !self.in_transaction && quorumlite_sqlite::Maintenance::parse(&sql).is_some() {
                self.temporary.end()?;
                match self.has_writes() {
                    true => self.held = Some(ScriptStatement { sql, line }),
                    false => self.push(sql.into(), line),
                }
                return Ok(Some(Next::Write(self.part(true))));
            }
            let was_split = self.is_split;
            let ends = self.take(sql, line).map_err(|e| e.context(format_args!("line {line}")))?;
            if was_split && !self.is_split {
                return Ok(Some(Next::Rollback));
            }
            if ends && self.has_writes() || check_size(self.bytes, self.statements.len()).is_err() {
                return Ok(Some(Next::Write(self.part(ends))));
            }
        }
        Ok(self.has_writes().then(|| Next::Write(self.part(true))))
    }

    /// Whether the current transaction has anything to commit.
    fn has_writes(&self) -> bool {
        self.is_split || !self.statements.is_empty()
    }

    /// Adds a statement. Returns whether a transaction ends with it or before it.
    fn take(&mut self, sql: String, line: u64) -> Result<bool> {
        if let Some(control) = control(&sql) {
            return match control? {
                Control::Begin { .. } if self.in_transaction => {
                    Err(invalid_script("cannot start a transaction within a transaction"))
                }
                Control::Begin { .. } => {
                    self.temporary.end()?;
                    self.in_transaction = true;
                    Ok(true)
                }
                Control::Commit if !self.in_transaction => {
                    Err(invalid_script("cannot commit - no transaction is active"))
                }
                Control::Commit => {
                    self.temporary.end()?;
                    self.in_transaction = false;
                    self.foreign_keys_off_ignored = false;
                    Ok(true)
                }
                Control::Rollback if self.in_transaction => {
                    self.is_split = false;
                    self.in_transaction = false;
                    self.foreign_keys_off_ignored = false;
                    self.statements.clear();
                    self.lines.clear();
                    self.bytes = 0;
                    self.temporary = TemporaryTables::default();
                    Ok(false)
                }
                Control::Rollback => {
                    Err(invalid_script("cannot roll back: no transaction is active"))
                }
                Control::Savepoint(_) | Control::RollbackTo(_) | Control::Release(_) => {
                    Err(invalid_script(
                        "a script cannot use savepoints: run its statements in a session",
                    ))
                }
            };
        }
        if let Some(pragma) = pragma(&sql) {
            let pragma = pragma?;
            if self.settings.apply(&pragma, self.in_transaction)? == PragmaAction::Write {
                self.push(sql.into(), line);
            }
            self.foreign_keys_off_ignored |=
                self.in_transaction && pragma.foreign_keys_value() == Some(false);
            // Pending statements must run with the earlier settings.
            let ends = pragma.name.starts_with(PRAGMA_PREFIX) && !self.in_transaction;
            let foreign_keys = |of: &[&'static str]| {
                of.iter().copied().find(|setting| *setting != DEFER_FOREIGN_KEYS)
            };
            let others = foreign_keys(&self.before) != foreign_keys(&self.setup_statements());
            let ends = ends || (others && !self.in_transaction);
            if ends && self.has_writes() {
                self.temporary.end()?;
            }
            return Ok(ends);
        }
        let sql = self.temporary.translate(sql);
        self.push(parameterized(sql), line);
        Ok(false)
    }

    fn push(&mut self, mut statement: Statement, line: u64) {
        // Foreign keys use a directive, so that dumps also load while a member runs an older build.
        statement.settings = self.settings.connection.with(ConnectionSetting::ForeignKeys, None);
        if self.foreign_keys_off_ignored {
            keep_children(&mut statement);
        }
        if !self.has_writes() {
            self.before = self.setup_statements();
            self.settings.defer_foreign_keys = false;
        }
        self.bytes += statement.size();
        self.statements.push(statement);
        self.lines.push(line);
    }

    fn setup_statements(&self) -> Vec<&'static str> {
        let keys = self
            .settings
            .foreign_keys()
            .map(|on| if on { FOREIGN_KEYS_ON } else { FOREIGN_KEYS_OFF });
        keys.into_iter()
            .chain(self.settings.defer_foreign_keys.then_some(DEFER_FOREIGN_KEYS))
            .collect()
    }

    /// Takes the pending statements.
    fn part(&mut self, commits: bool) -> Part {
        (self.bytes, self.is_split) = (0, !commits);
        Part {
            setup: self.before.iter().map(|sql| Statement::from(*sql)).collect(),
            statements: mem::take(&mut self.statements),
            lines: mem::take(&mut self.lines),
            commits,
        }
    }
}

/// Whether `sql` only reads. A read after a write must still join that write's command to see it.
fn reads(sql: &str) -> bool {
    Verb::of(sql) == Verb::Read && pragma(sql).is_none()
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn parts(text: &str) -> Result<Vec<Vec<String>>> {
        let mut loader = Loader::new(Cursor::new(text.to_string()));
        let mut parts = Vec::new();
        while let Some(next) = loader.next()? {
            parts.push(match next {
                Next::Read(ScriptStatement { sql, line }) => vec![format!("{line}: {sql}")],
                Next::Write(part) => {
                    part.setup.into_iter().chain(part.statements).map(|s| s.sql).collect()
                }
                Next::Rollback => vec!["ROLLBACK".into()],
            });
        }
        Ok(parts)
    }

    #[test]
    fn a_script_is_one_command_by_default() {
        let of = |text| parts(text).expect(text);
        assert_eq!(of("CREATE TABLE t(a); INSERT INTO t VALUES (1)").len(), 1);
        assert_eq!(
            of("CREATE TABLE a(a); BEGIN; CREATE TABLE b(a); COMMIT; CREATE TABLE c(a);").len(),
            3
        );
        assert_eq!(
            of("BEGIN; CREATE TABLE a(a); ROLLBACK; CREATE TABLE b(a)"),
            [["CREATE TABLE b(a)"]]
        );
        assert_eq!(of("BEGIN; COMMIT; PRAGMA journal_mode = WAL"), [[""; 0]; 0]);
        assert_eq!(
            of(
                "PRAGMA foreign_keys=OFF; BEGIN; DROP TABLE a; COMMIT; PRAGMA foreign_keys=ON; DROP TABLE b"
            ),
            [vec![FOREIGN_KEYS_OFF, "DROP TABLE a"], vec![FOREIGN_KEYS_ON, "DROP TABLE b"]]
        );
        // The pattern of Prisma's migrations.
        assert_eq!(
            of("PRAGMA foreign_keys=OFF; DROP TABLE a; PRAGMA foreign_keys=ON;"),
            [[FOREIGN_KEYS_OFF, "DROP TABLE a"]]
        );
        let switched = of("PRAGMA quorumlite_dqs_ddl = ON; CREATE TABLE a(b DEFAULT \"c\")");
        assert_eq!(switched.len(), 2, "it holds for what comes after its command");
    }

    #[test]
    fn leading_reads_bypass_the_log() {
        let of = |text| parts(text).expect(text);
        assert_eq!(
            of(
                "SELECT 1;\nEXPLAIN SELECT 2; BEGIN; WITH a AS (SELECT 1) SELECT * FROM a; DROP TABLE a; SELECT 3; \
                COMMIT; VALUES (4)"
            ),
            [
                vec!["1: SELECT 1"],
                vec!["2: EXPLAIN SELECT 2"],
                vec!["2: WITH a AS (SELECT 1) SELECT * FROM a"],
                vec!["DROP TABLE a", "SELECT 3"],
                vec!["2: VALUES (4)"],
            ]
        );
    }

    #[test]
    fn script_errors_report_their_line() {
        for (text, message) in [
            ("BEGIN;\nDROP TABLE a", "ends before its COMMIT"),
            ("\nSAVEPOINT a", "line 2: a script cannot use savepoints"),
            ("BEGIN;\nBEGIN", "line 2: cannot start a transaction"),
            ("COMMIT", "line 1: cannot commit"),
            ("PRAGMA key = 'x'", "line 1: the database file is not encrypted"),
        ] {
            let error = parts(text).expect_err(text);
            assert!(error.message().contains(message), "{text}: {error}");
        }
    }

    #[test]
    fn a_large_transaction_is_split() {
        let row = format!("INSERT INTO t VALUES (x'{}');\n", "00".repeat(1 << 20));
        // The last row completes a part, so no statement is pending after it.
        for (begin, end, last) in [
            ("", "", "0 and commit"),
            ("", "BEGIN; ROLLBACK", "0 and commit"),
            ("BEGIN;", "SELECT 1; COMMIT", "1 and commit"),
            ("BEGIN;", "ROLLBACK", "rollback"),
        ] {
            let mut loader = Loader::new(Cursor::new(format!("{begin}{}{end}", row.repeat(16))));
            let steps = std::iter::from_fn(|| loader.next().expect(end)).map(|next| match next {
                Next::Write(part) if part.commits => format!("{} and commit", part.lines.len()),
                Next::Write(part) => part.lines.len().to_string(),
                Next::Read(_) => "read".into(),
                Next::Rollback => "rollback".into(),
            });
            assert_eq!(steps.collect::<Vec<_>>(), ["16", last], "{end}");
        }
    }
}
