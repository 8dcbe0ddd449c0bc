//! [`Open`]: the open transaction of a session, with the savepoints that have names.

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_base::value::Value;
use quorumlite_sqlite::{dropped_table, last_insert_rowid_is};

use super::control::failed;
use crate::transaction::{Transaction, TransactionResult};

/// See the module's documentation.
pub(super) struct Open {
    pub(super) transaction: Transaction,
    /// The names, and whether the transaction has marked the place: it does so before the next statement.
    pub(super) savepoints: Vec<(String, bool)>,
    /// It was opened by a SAVEPOINT, and ends with its RELEASE.
    pub(super) by_savepoint: bool,
    /// What has to go before its first statement was sent.
    pub(super) begun: bool,
    /// It has made or dropped something.
    pub(super) changed_schema: bool,
    /// Somebody has switched foreign keys off within it, which has no effect.
    pub(super) keys_were_to_be_off: bool,
    /// The last row that was inserted is this one of a temporary table, and the transaction does not know yet.
    pub(super) temporary_rowid: Option<i64>,
}

impl Open {
    /// Runs statements; several are all or none of them.
    pub(super) async fn run(
        &mut self,
        mut statements: Vec<Statement>,
    ) -> Result<Vec<TransactionResult>> {
        for (_, marked) in self.savepoints.iter_mut().filter(|(_, marked)| !*marked) {
            self.transaction.savepoint().await?;
            *marked = true;
        }
        if let Some(rowid) = self.temporary_rowid.take() {
            self.transaction.execute(last_insert_rowid_is(rowid), ()).await?;
        }
        if self.keys_were_to_be_off {
            for statement in &statements {
                self.check_drop(&statement.sql).await?;
            }
        }
        match statements.pop() {
            Some(only) if statements.is_empty() => {
                Ok(vec![self.transaction.execute(only.sql, only.params).await?])
            }
            last => self.transaction.execute_batch(statements.into_iter().chain(last)).await,
        }
    }

    /// The place of the newest savepoint called `name`.
    pub(super) fn savepoint(&self, name: &str) -> Result<usize> {
        let found = self.savepoints.iter().rposition(|(n, _)| n.eq_ignore_ascii_case(name));
        found.ok_or_else(|| no_savepoint(name))
    }

    /// Takes back what came after savepoint `at`, and forgets those after it.
    pub(super) async fn undo(&mut self, at: usize) -> Result<()> {
        while self.savepoints.len() > at {
            if self.savepoints.last().is_some_and(|(_, marked)| *marked) {
                self.transaction.return_to_savepoint().await?;
            }
            if self.savepoints.len() == at + 1 {
                self.savepoints[at].1 = false;
                break;
            }
            self.savepoints.pop();
        }
        Ok(())
    }

    /// Forgets savepoint `at` and those after it.
    pub(super) async fn release(&mut self, at: usize) -> Result<()> {
        while self.savepoints.len() > at {
            if self.savepoints.last().is_some_and(|(_, marked)| *marked) {
                self.transaction.release_savepoint().await?;
            }
            self.savepoints.pop();
        }
        Ok(())
    }

    /// A rebuild of a table that has switched foreign keys off too late would delete the rows that refer to it,
    /// without a word; some migration tools do that.
    async fn check_drop(&self, sql: &str) -> Result<()> {
        let Some(table) = dropped_table(sql) else { return Ok(()) };
        let rows = self.transaction.query(REFERRING, [Value::from(&*table)]).await?;
        match rows.get(0).and_then(|row| row[0].as_str().map(String::from)) {
            Some(child) => Err(too_late(&table, &child)),
            None => Ok(()),
        }
    }
}

/// A table of which rows would be changed or deleted with the table `?1`.
pub(crate) const REFERRING: &str = "SELECT s.name FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS f \
     WHERE s.type = 'table' AND lower(f.\"table\") = lower(?1) AND lower(s.name) <> lower(?1) \
     AND f.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT') ORDER BY s.name";

pub(super) fn no_savepoint(name: &str) -> Error {
    failed(format!("no such savepoint: {name}"))
}

pub(crate) fn too_late(table: &str, child: &str) -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_DROP",
        format!(
            "to drop {table} would change or delete the rows of {child} that refer to it: PRAGMA foreign_keys = OFF \
             has no effect within a transaction, so send it before BEGIN"
        ),
    )
}
