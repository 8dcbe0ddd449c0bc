//! Runs a script. Each of its transactions is one command if it fits, and otherwise a
//! [`Transaction`] that receives the statements as they are read.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{ScriptStatement, last_insert_rowid_directive, location, tokens};

use super::load::{Loader, Next, Part};
use crate::backend::Backend;
use crate::bulk;
use crate::local::{ReadOptions, WriteOptions};
use crate::transaction::{Attempts, Transaction};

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
    /// The number of transactions that wrote.
    pub commands: u64,
}

/// Runs an uncompressed script as replicated statements. `options` must have no key.
pub(crate) fn run_script(
    node: &Backend,
    script: Box<dyn Read + Send>,
    options: WriteOptions,
) -> Boxed<'_, Result<ScriptSummary>> {
    boxed(async move {
        let timeout = Some(options.timeout.unwrap_or(TIMEOUT));
        let options = WriteOptions { timeout, ..options };
        let mut loader = Loader::new(script);
        let (current, committed) = (Progress::default(), Progress::default());
        let mut runner = Runner { node, options, transaction: None, current, committed };
        loop {
            let read = blocking::run(move || {
                let next = loader.next();
                (loader, next)
            });
            let next;
            (loader, next) = read.await.map_err(|e| Error::closed().with_source(e))?;
            let result = match next {
                Ok(Some(next)) => runner.run(next).await,
                Ok(None) => return Ok(runner.current.summary),
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                runner.roll_back().await;
                return Err(note_applied(error, runner.committed.summary.commands));
            }
        }
    })
}

#[derive(Clone, Default)]
struct Progress {
    summary: ScriptSummary,
    last_rowid: i64,
}

impl Progress {
    fn count(&mut self, rows_affected: u64, rowid: i64) {
        self.summary.statements += 1;
        self.summary.rows_affected += rows_affected;
        if rowid != 0 {
            self.last_rowid = rowid;
        }
    }

    fn commit(&mut self, index: u64) {
        self.summary.index = index;
        self.summary.commands += 1;
    }
}

struct Runner<'a> {
    node: &'a Backend,
    options: WriteOptions,
    /// Open between the parts of a large transaction.
    transaction: Option<Transaction>,
    current: Progress,
    /// `current` as it was before the open transaction.
    committed: Progress,
}

impl Runner<'_> {
    async fn run(&mut self, next: Next) -> Result<()> {
        match next {
            Next::Read(ScriptStatement { sql, line }) => {
                run_read(self.node, sql, &self.options).await.map_err(|e| on_line(e, &[line]))?;
                self.current.count(0, 0);
            }
            Next::Write(part) => self.write(part).await?,
            Next::Rollback => self.roll_back().await,
        }
        if self.transaction.is_none() {
            self.committed = self.current.clone();
        }
        Ok(())
    }

    async fn write(&mut self, part: Part) -> Result<()> {
        let Part { mut setup, mut statements, lines, commits } = part;
        let (is_first, rowid) = (self.transaction.is_none(), self.current.last_rowid);
        if is_first && rowid != 0 && (!commits || uses_last_rowid(&statements)) {
            setup.insert(0, last_insert_rowid_directive(rowid).into());
        }
        if is_first && commits {
            let command: Arc<[Statement]> = setup.iter().cloned().chain(statements).collect();
            match self.node.write(command.clone(), self.options.clone()).await {
                Ok(results) => {
                    for result in results.iter().skip(setup.len()) {
                        self.current.count(result.rows_affected, result.last_insert_rowid);
                    }
                    self.current.commit(results.last().map_or(0, |result| result.index));
                    return Ok(());
                }
                // Nothing was applied.
                Err(e) if matches!(e.code(), "SQL_TOO_LONG" | "BUSY_COMMAND_TOO_LARGE") => {
                    statements = command[setup.len()..].to_vec();
                }
                Err(error) => return Err(on_line(error, &lines)),
            }
        }
        let transaction = self.transaction(setup).await?;
        let results = transaction.execute_batch(statements).await;
        for result in results.map_err(|e| on_line(e, &lines))? {
            self.current.count(result.rows_affected(), result.last_insert_rowid());
        }
        if commits {
            self.current.commit(transaction.commit().await?);
            self.transaction = None;
        }
        Ok(())
    }

    /// The open transaction, or else a new one that has run `setup`.
    async fn transaction(&mut self, setup: Vec<Statement>) -> Result<Transaction> {
        if let Some(transaction) = &self.transaction {
            return Ok(transaction.clone());
        }
        let options = bulk::transaction_options(self.options.timeout);
        let transaction = Attempts::new(self.node, options).begin()?;
        for directive in setup {
            transaction.execute(directive.sql, ()).await?;
        }
        Ok(self.transaction.insert(transaction).clone())
    }

    async fn roll_back(&mut self) {
        if let Some(transaction) = self.transaction.take() {
            transaction.rollback().await;
        }
        self.current = self.committed.clone();
    }
}

/// Runs a read to check that it succeeds, and discards the rows. On a member it sees what a write
/// would see.
pub(crate) async fn run_read(node: &Backend, sql: String, options: &WriteOptions) -> Result<()> {
    let level = if node.is_dial_out() { Consistency::Session } else { Consistency::Linearizable };
    let read = ReadOptions {
        consistency: Some(level),
        timeout: options.timeout,
        ..ReadOptions::default()
    };
    let rows = node.query_stream(sql.into(), read).await?;
    while rows.next_batch().await?.is_some() {}
    Ok(())
}

/// Whether the statements may need the rowid that an earlier command inserted.
fn uses_last_rowid(statements: &[Statement]) -> bool {
    let asks = |sql: &str| tokens(sql).any(|t| t.eq_ignore_ascii_case("last_insert_rowid"));
    statements.iter().any(|statement| asks(&statement.sql))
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
        Some((line, message)) => error.with_message(format!("line {line}: {message}")),
        // A deferred foreign key, or the deadline.
        None => error,
    }
}

fn note_applied(error: Error, applied: u64) -> Error {
    match applied {
        0 => error,
        _ => error.with_advice("the transactions before it are applied"),
    }
}
