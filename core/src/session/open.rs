//! [`OpenTransaction`]: a session's open transaction and its named savepoints.

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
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
    /// Foreign keys were disabled inside the transaction, which has no effect.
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
            for statement in &statements {
                self.check_drop(&statement.sql).await?;
            }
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

    /// Some migration tools disable foreign keys after BEGIN. Their table rebuild would then
    /// silently delete the referencing rows.
    async fn check_drop(&self, sql: &str) -> Result<()> {
        let Some(table) = dropped_table(sql) else { return Ok(()) };
        let rows = self.transaction.query(CASCADING_TABLES, [Value::from(&*table)]).await?;
        match rows.get(0).and_then(|row| row[0].as_str().map(String::from)) {
            Some(child) => Err(cascading_drop(&table, &child)),
            None => Ok(()),
        }
    }
}

/// The tables whose rows would be changed or deleted by dropping table `?1`.
pub(crate) const CASCADING_TABLES: &str = "SELECT s.name FROM sqlite_schema AS s, pragma_foreign_key_list(s.name) AS f \
     WHERE s.type = 'table' AND lower(f.\"table\") = lower(?1) AND lower(s.name) <> lower(?1) \
     AND f.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT') ORDER BY s.name";

pub(super) fn no_savepoint(name: &str) -> Error {
    failed(format!("no such savepoint: {name}"))
}

pub(crate) fn cascading_drop(table: &str, child: &str) -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_DROP",
        format!(
            "dropping {table} would change or delete the rows of {child} that refer to it: PRAGMA foreign_keys = OFF \
             has no effect within a transaction, so send it before BEGIN"
        ),
    )
}
