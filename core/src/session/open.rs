//! [`OpenTransaction`]: a session's open transaction and its named savepoints.

use quorumlite_base::error::{Error, Result};
use quorumlite_base::settings::ConnectionSetting;
use quorumlite_base::statement::{Params, Statement};
use quorumlite_sqlite::{dropped_table, last_insert_rowid_directive};

use super::control::failed;
use crate::transaction::{LocalTransaction, TransactionResult};

pub(super) struct OpenTransaction {
    pub(super) transaction: LocalTransaction,
    /// Each name, and whether the savepoint exists yet: it is created before the next statement.
    pub(super) savepoints: Vec<(String, bool)>,
    /// It was opened by a SAVEPOINT, and ends with its RELEASE.
    pub(super) by_savepoint: bool,
    /// The session's settings have been sent.
    pub(super) begun: bool,
    pub(super) changed_schema: bool,
    /// Foreign keys were disabled inside the transaction: see [`keep_children`].
    pub(super) foreign_keys_off_ignored: bool,
    /// The last inserted rowid, if it is a temporary table's and the transaction lacks it.
    pub(super) temporary_rowid: Option<i64>,
}

/// How the statements of one call run.
pub(super) enum Form {
    Batch,
    /// A query's result has no size limit.
    Streaming,
    /// The only statement runs once for each of these parameter sets, and has one result.
    Many(Vec<Params>),
}

impl OpenTransaction {
    /// Runs statements atomically.
    pub(super) async fn run(
        &mut self,
        mut statements: Vec<Statement>,
        form: Form,
    ) -> Result<Vec<TransactionResult>> {
        for (_, marked) in self.savepoints.iter_mut().filter(|(_, marked)| !*marked) {
            self.transaction.savepoint().await?;
            *marked = true;
        }
        if let Some(rowid) = self.temporary_rowid.take() {
            self.transaction.execute(last_insert_rowid_directive(rowid), ()).await?;
        }
        if self.foreign_keys_off_ignored {
            statements.iter_mut().for_each(keep_children);
        }
        match form {
            Form::Batch => self.transaction.execute_batch(statements).await,
            Form::Streaming => self.transaction.execute_streaming(statements).await,
            Form::Many(rows) => {
                let many = self.transaction.execute_many(statements.remove(0).sql, rows);
                Ok(vec![Box::pin(many).await?])
            }
        }
    }

    /// The index of the newest savepoint called `name`.
    pub(super) fn savepoint(&self, name: &str) -> Result<usize> {
        let found = self.savepoints.iter().rposition(|(n, _)| n.eq_ignore_ascii_case(name));
        found.ok_or_else(|| no_savepoint(name))
    }

    /// Rolls back to savepoint `at` and discards later ones.
    pub(super) async fn undo(&mut self, at: usize) -> Result<()> {
        while self.savepoints.len() > at {
            if self.savepoints.last().is_some_and(|(_, marked)| *marked) {
                self.transaction.rollback_to_savepoint().await?;
            }
            if self.savepoints.len() == at + 1 {
                self.savepoints[at].1 = false;
                break;
            }
            self.savepoints.pop();
        }
        Ok(())
    }

    /// Releases savepoint `at` and later ones.
    pub(super) async fn release(&mut self, at: usize) -> Result<()> {
        while self.savepoints.len() > at {
            if self.savepoints.last().is_some_and(|(_, marked)| *marked) {
                self.transaction.release_savepoint().await?;
            }
            self.savepoints.pop();
        }
        Ok(())
    }
}

/// Runs DROP TABLE without foreign keys. Call this for the rest of a transaction that tried to
/// disable them. SQLite ignores that PRAGMA, so a table rebuild would delete the referencing rows.
///
/// A later `ON` does not end this, because drizzle-kit sends it after the first of several rebuilds.
pub(crate) fn keep_children(statement: &mut Statement) {
    if dropped_table(&statement.sql).is_some() {
        statement.settings = statement.settings.with(ConnectionSetting::ForeignKeys, false);
    }
}

pub(super) fn no_savepoint(name: &str) -> Error {
    failed(format!("no such savepoint: {name}"))
}
