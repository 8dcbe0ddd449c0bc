//! [`Node::execute_script`](crate::Node::execute_script) and [`Loader`], which groups a script's
//! statements into commands.

use std::io::Read;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_cluster::backup_file::AutoDecompress;
use quorumlite_cluster::{MAX_COMMAND_BYTES, MAX_STATEMENTS};
use quorumlite_sqlite::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, first_keyword, identifier,
    last_insert_rowid_directive, location, parameterized, tokens, unquote,
};

use super::statements::{ScriptStatement, Statements};
use super::temporary::TemporaryTables;
use super::virtual_tables::VirtualTables;
use crate::local::{LocalNode, ReadOptions, WriteOptions};
use crate::session::{
    CASCADING_TABLES, Control, PRAGMA_PREFIX, PragmaAction, Settings, Verb, cascading_drop,
    control, dropped_table, pragma,
};

/// The default timeout for each of a script's commands, which may be large.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The result of a script.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ScriptSummary {
    /// The statements that were run.
    pub statements: u64,
    /// The rows that they inserted, updated or deleted.
    pub rows_affected: u64,
    /// The log index of the last write.
    pub index: u64,
    /// The number of writes: one per transaction, or more if a transaction had to be split.
    pub commands: u64,
}

/// See [`Node::execute_script`](crate::Node::execute_script). The text may be compressed with gzip.
pub(crate) fn run_script(
    node: &LocalNode,
    script: Box<dyn Read + Send>,
    options: WriteOptions,
) -> Boxed<'_, Result<ScriptSummary>> {
    boxed(async move {
        if options.key.is_some() {
            return Err(self::script("a script takes no key: it may be more than one write"));
        }
        let timeout = Some(options.timeout.unwrap_or(TIMEOUT));
        let options = WriteOptions { timeout, ..options };
        let mut loader = Loader::new(Box::new(AutoDecompress::new(script)));
        loader.checks_keys = node.checks_foreign_keys();
        let mut summary = ScriptSummary::default();
        let mut last_rowid = 0;
        loop {
            let read = blocking::run(move || {
                let part = loader.next();
                (loader, part)
            });
            let part;
            (loader, part) = read.await.map_err(|e| Error::closed().with_source(e))?;
            let applied = summary.commands;
            let Some(next) = part.map_err(|e| note_applied(e, applied))? else {
                return Ok(summary);
            };
            let part = match next {
                Next::Write(part) => part,
                Next::Read(ScriptStatement { sql, line }) => {
                    let read = run_read(node, sql, &options).await;
                    read.map_err(|e| note_applied(on_line(e, &[line]), applied))?;
                    summary.statements += 1;
                    continue;
                }
            };
            let Part { mut statements, lines, mut setup_count, drops } = part;
            for (table, line, gone) in drops {
                let checked = check_drop(node, &table, &gone, &options).await;
                checked.map_err(|e| note_applied(on_line(e, &[line]), applied))?;
            }
            if last_rowid != 0 && uses_last_rowid(&statements) {
                statements.insert(0, last_insert_rowid_directive(last_rowid).into());
                setup_count += 1;
            }
            let results = node.write(statements.into(), options.clone()).await;
            let results = results.map_err(|e| note_applied(on_line(e, &lines), applied))?;
            let own = results.iter().skip(setup_count);
            let mut inserted = own.clone().map(|result| result.last_insert_rowid);
            last_rowid = inserted.rfind(|rowid| *rowid != 0).unwrap_or(last_rowid);
            summary.statements += lines.len() as u64;
            summary.rows_affected += own.clone().map(|result| result.rows_affected).sum::<u64>();
            summary.index = own.last().map_or(summary.index, |result| result.index);
            summary.commands += 1;
        }
    })
}

/// Runs a read to check that it succeeds, and discards the rows. It sees what a write would see.
async fn run_read(node: &LocalNode, sql: String, options: &WriteOptions) -> Result<()> {
    let read = ReadOptions {
        consistency: Some(Consistency::Linearizable),
        timeout: options.timeout,
        ..ReadOptions::default()
    };
    let rows = node.query_stream(sql.into(), read).await?;
    while rows.next_batch().await?.is_some() {}
    Ok(())
}

/// See [`cascading_drop`]. `gone` lists the tables that the script has already dropped.
async fn check_drop(
    node: &LocalNode,
    table: &str,
    gone: &[String],
    options: &WriteOptions,
) -> Result<()> {
    let read = ReadOptions { timeout: options.timeout, ..ReadOptions::default() };
    let referring = Statement::new(CASCADING_TABLES, [Value::from(table)]);
    let rows = node.query_with(referring, read).await?;
    let mut children = rows.iter().filter_map(|row| row[0].as_str().map(String::from));
    let is_gone = |child: &str| gone.iter().any(|table| table.eq_ignore_ascii_case(child));
    children
        .find(|child| !is_gone(child))
        .map_or(Ok(()), |child| Err(cascading_drop(table, &child)))
}

/// Whether the statements may need the rowid that an earlier command inserted.
fn uses_last_rowid(statements: &[Statement]) -> bool {
    let asks = |sql: &str| tokens(sql).any(|t| t.eq_ignore_ascii_case("last_insert_rowid"));
    statements.iter().any(|statement| asks(&statement.sql))
}

enum Next {
    /// A read that precedes the first write of its transaction.
    Read(ScriptStatement),
    Write(Part),
}

/// One command.
struct Part {
    statements: Vec<Statement>,
    /// The line of each statement, except the generated ones at the start.
    lines: Vec<u64>,
    setup_count: usize,
    drops: Vec<Dropped>,
}

/// A table dropped after an ineffective `foreign_keys = OFF`, its line, and earlier dropped tables.
type Dropped = (String, u64, Vec<String>);

struct Loader<R> {
    source: Statements<R>,
    settings: Settings,
    virtual_tables: VirtualTables,
    temporary: TemporaryTables,
    statements: Vec<Statement>,
    lines: Vec<u64>,
    bytes: usize,
    /// The foreign key settings to send before the pending statements.
    before: Vec<&'static str>,
    /// Between BEGIN and COMMIT.
    in_transaction: bool,
    /// Whether the database enforces foreign keys.
    checks_keys: bool,
    /// Foreign keys were disabled after BEGIN, which has no effect.
    foreign_keys_off_ignored: bool,
    drops: Vec<Dropped>,
    /// Tables dropped since the transaction's last CREATE or ALTER, which may reuse a name.
    gone: Vec<String>,
    /// The (child, parent) tables of the ON DELETE actions that the transaction has defined.
    referring: Vec<(String, String)>,
    /// Part of the transaction is already applied.
    is_split: bool,
    /// The script contains planner statistics, which ANALYZE will recreate.
    analyzes: bool,
    /// `virtual_tables` and `analyzes` at BEGIN, for a ROLLBACK.
    at_begin: (VirtualTables, bool),
    ended: bool,
}

impl<R: Read> Loader<R> {
    fn new(script: R) -> Loader<R> {
        Loader {
            source: Statements::new(script),
            settings: Settings::new(false),
            virtual_tables: VirtualTables::default(),
            temporary: TemporaryTables::default(),
            statements: Vec::new(),
            lines: Vec::new(),
            bytes: 0,
            before: Vec::new(),
            in_transaction: false,
            checks_keys: true,
            foreign_keys_off_ignored: false,
            drops: Vec::new(),
            gone: Vec::new(),
            referring: Vec::new(),
            is_split: false,
            analyzes: false,
            at_begin: Default::default(),
            ended: false,
        }
    }

    /// The next read or command, or `None` at the end.
    fn next(&mut self) -> Result<Option<Next>> {
        while !self.ended {
            let Some(ScriptStatement { sql, line }) = self.source.next()? else {
                self.ended = true;
                if self.in_transaction {
                    return Err(script(if self.is_split {
                        "the script ends before its COMMIT, and was too large for one write: most of it is applied"
                    } else {
                        "the script ends before its COMMIT: nothing after BEGIN is applied"
                    }));
                }
                self.temporary.end()?;
                let mut last = self.virtual_tables.finish();
                if self.analyzes {
                    last.push("ANALYZE".into());
                }
                last.into_iter().for_each(|statement| self.push(statement, 0));
                break;
            };
            if self.statements.is_empty() && reads(&sql) {
                return Ok(Some(Next::Read(ScriptStatement { sql, line })));
            }
            let ends = self.take(sql, line).map_err(|e| e.context(format_args!("line {line}")))?;
            if ends && !self.statements.is_empty() {
                return Ok(Some(Next::Write(self.part(self.statements.len()))));
            }
            // If the last statement does not fit, it goes into the next command.
            let most = MAX_COMMAND_BYTES - RESERVED;
            if self.bytes > most || self.statements.len() >= MAX_STATEMENTS - 8 {
                // A temporary table committed with this chunk would remain if a later one failed.
                self.temporary.end()?;
                self.is_split = true;
                let all = self.statements.len();
                let fits = if self.bytes > most && all > 1 { all - 1 } else { all };
                return Ok(Some(Next::Write(self.part(fits))));
            }
        }
        if self.statements.is_empty() {
            Ok(None)
        } else {
            Ok(Some(Next::Write(self.part(self.statements.len()))))
        }
    }

    /// Adds a statement. Returns whether a transaction ends with it or before it.
    fn take(&mut self, sql: String, line: u64) -> Result<bool> {
        if let Some(control) = control(&sql) {
            return match control? {
                Control::Begin { .. } if self.in_transaction => {
                    Err(script("cannot start a transaction within a transaction"))
                }
                Control::Begin { .. } => {
                    self.temporary.end()?;
                    self.in_transaction = true;
                    self.foreign_keys_off_ignored = false;
                    self.gone.clear();
                    self.referring.clear();
                    self.at_begin = (self.virtual_tables.clone(), self.analyzes);
                    self.is_split = false;
                    Ok(true)
                }
                Control::Commit if !self.in_transaction => {
                    Err(script("cannot commit - no transaction is active"))
                }
                Control::Commit => {
                    self.temporary.end()?;
                    self.in_transaction = false;
                    self.foreign_keys_off_ignored = false;
                    Ok(true)
                }
                Control::Rollback if self.in_transaction && !self.is_split => {
                    self.in_transaction = false;
                    self.foreign_keys_off_ignored = false;
                    self.drops.clear();
                    self.statements.clear();
                    self.lines.clear();
                    self.bytes = 0;
                    self.temporary = TemporaryTables::default();
                    (self.virtual_tables, self.analyzes) = std::mem::take(&mut self.at_begin);
                    Ok(false)
                }
                Control::Rollback => Err(script(
                    "cannot roll back: no transaction is active, or it is partly applied",
                )),
                Control::Savepoint(_) | Control::RollbackTo(_) | Control::Release(_) => {
                    Err(script("a script cannot use savepoints: run its statements in a session"))
                }
            };
        }
        if let Some(pragma) = pragma(&sql) {
            let pragma = pragma?;
            if self.settings.apply(&pragma, self.in_transaction)? == PragmaAction::Write {
                self.push(sql.into(), line);
            }
            if self.in_transaction
                && let Some(on) = pragma.foreign_keys_value()
                && self.settings.foreign_keys.unwrap_or(self.checks_keys)
            {
                self.foreign_keys_off_ignored = !on;
            }
            // Pending statements must run with the earlier settings.
            let ends = pragma.name.starts_with(PRAGMA_PREFIX) && !self.in_transaction;
            let foreign_keys = |of: &[&'static str]| {
                of.iter().copied().find(|setting| *setting != DEFER_FOREIGN_KEYS)
            };
            let others = foreign_keys(&self.before) != foreign_keys(&self.setup_statements());
            let ends = ends || (others && !self.in_transaction);
            if ends && !self.statements.is_empty() {
                self.temporary.end()?;
            }
            return Ok(ends);
        }
        if restores_statistics(&sql) {
            self.analyzes = true;
            return Ok(false);
        }
        let sql = self.temporary.translate(sql);
        if self.in_transaction {
            self.track_foreign_keys(&sql, line)?;
        }
        match self.virtual_tables.translate(&sql)? {
            Some(statements) => statements.into_iter().for_each(|s| self.push(s, line)),
            None => self.push(parameterized(sql), line),
        }
        Ok(false)
    }

    /// Tracks foreign keys and dropped tables. As in a session, fails if a DROP would
    /// unintentionally cascade to a table of this transaction.
    fn track_foreign_keys(&mut self, sql: &str, line: u64) -> Result<()> {
        let keyword = first_keyword(sql);
        if ["CREATE", "ALTER"].iter().any(|word| keyword.eq_ignore_ascii_case(word)) {
            self.gone.clear();
            self.referring.extend(references(sql));
        }
        let Some(table) = dropped_table(sql) else { return Ok(()) };
        if self.foreign_keys_off_ignored {
            let refers = |(_, to): &&(String, String)| to.eq_ignore_ascii_case(&table);
            if let Some((child, _)) = self.referring.iter().find(refers) {
                return Err(cascading_drop(&table, child));
            }
            self.drops.push((table.clone(), line, self.gone.clone()));
        }
        self.referring.retain(|(child, _)| !child.eq_ignore_ascii_case(&table));
        self.gone.push(table);
        Ok(())
    }

    fn push(&mut self, statement: Statement, line: u64) {
        if self.statements.is_empty() {
            self.before = self.setup_statements();
            self.settings.defer_foreign_keys = false;
        }
        self.bytes += statement.size();
        self.statements.push(statement);
        self.lines.push(line);
    }

    fn setup_statements(&self) -> Vec<&'static str> {
        let Settings { foreign_keys, defer_foreign_keys, .. } = self.settings;
        let keys = foreign_keys.map(|on| if on { FOREIGN_KEYS_ON } else { FOREIGN_KEYS_OFF });
        keys.into_iter().chain(defer_foreign_keys.then_some(DEFER_FOREIGN_KEYS)).collect()
    }

    /// The first `count` statements as a command.
    fn part(&mut self, count: usize) -> Part {
        let rest = self.statements.split_off(count);
        let lines = self.lines.split_off(count);
        self.bytes = rest.iter().map(Statement::size).sum();
        let own = std::mem::replace(&mut self.statements, rest);
        let lines = std::mem::replace(&mut self.lines, lines);
        let setup_count = self.before.len();
        let before = self.before.iter().map(|sql| Statement::from(*sql));
        let statements = before.chain(own).collect();
        Part { statements, lines, setup_count, drops: std::mem::take(&mut self.drops) }
    }
}

/// Bytes reserved for a command's overhead.
const RESERVED: usize = 1 << 10;

/// The (child, parent) tables in `sql`, if it has an ON DELETE action that changes rows.
fn references(sql: &str) -> Vec<(String, String)> {
    let words: Vec<&str> = tokens(sql).collect();
    let is = |word: &str, wanted: &str| word.eq_ignore_ascii_case(wanted);
    let acts =
        words.windows(2).any(|w| is(w[0], "DELETE") && (is(w[1], "CASCADE") || is(w[1], "SET")));
    let known = ["CREATE", "ALTER", "TABLE", "IF", "NOT", "EXISTS", "main", "."];
    let own = words.iter().find(|word| !known.iter().any(|k| is(word, k)));
    let Some(own) = own.and_then(|word| identifier(word)).filter(|_| acts) else {
        return Vec::new();
    };
    let to = words.windows(2).filter(|w| is(w[0], "REFERENCES")).filter_map(|w| identifier(w[1]));
    to.map(|to| (own.clone(), to)).collect()
}

/// Whether `sql` only reads. A read after a write must still join that write's command to see it.
fn reads(sql: &str) -> bool {
    Verb::of(sql) == Verb::Read && pragma(sql).is_none()
}

/// Whether `sql` restores the statistics tables of ANALYZE from a dump.
fn restores_statistics(sql: &str) -> bool {
    let keyword = first_keyword(sql);
    let is = |words: &[&str]| words.iter().any(|word| keyword.eq_ignore_ascii_case(word));
    let mut tokens = tokens(sql).skip(1).take(3);
    let names = |token: &str, start: &str| unquote(token).to_ascii_lowercase().starts_with(start);
    (is(&["INSERT", "DELETE"]) && tokens.any(|token| names(token, "sqlite_stat")))
        || (is(&["ANALYZE"])
            && tokens.any(|t| names(t, "sqlite_schema") || names(t, "sqlite_master")))
}

fn script(message: &str) -> Error {
    Error::new(ErrorKind::Sql, "SQL_SCRIPT", message)
}

/// Adds the failed statement's line number to `error`.
fn on_line(error: Error, lines: &[u64]) -> Error {
    let found = match lines {
        [line] => Some((*line, error.message().to_string())),
        lines => location(&error).and_then(|(number, message)| {
            Some((*lines.get(number.checked_sub(1)?)?, message.to_string()))
        }),
    };
    match found {
        Some((line, message)) if line > 0 => error.with_message(format!("line {line}: {message}")),
        // A deferred foreign key, or the deadline.
        _ => error,
    }
}

fn note_applied(error: Error, applied: u64) -> Error {
    match applied {
        0 => error,
        _ => error.with_advice("the transactions before it are applied"),
    }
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
                Next::Write(part) => part.statements.into_iter().map(|s| s.sql).collect(),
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
        assert_eq!(
            of("ANALYZE sqlite_schema; INSERT INTO sqlite_stat1 VALUES('t',NULL,'1')"),
            [["ANALYZE"]]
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
        let text = format!("BEGIN;\n{}COMMIT;", row.repeat(18));
        let mut loader = Loader::new(Cursor::new(text));
        let mut rows = 0;
        while let Some(next) = loader.next().expect("a part") {
            let Next::Write(part) = next else { panic!("nothing is read") };
            let bytes: usize = part.statements.iter().map(Statement::size).sum();
            assert!(bytes <= MAX_COMMAND_BYTES, "{bytes}");
            rows += part.statements.len();
        }
        assert_eq!(rows, 18);
    }
}
