//! Runs one statement with many parameter sets.

use quorumlite_base::error::Result;
use quorumlite_base::statement::{Params, Statement};
use quorumlite_sqlite::{Repeats, Verb, mentions};

use super::call::CallKind;
use super::local::LocalTransaction;
use super::progress::chunk_bytes;
use super::record::TransactionResult;

impl LocalTransaction {
    pub(crate) async fn execute_many(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
    ) -> Result<TransactionResult> {
        let sql = sql.into();
        let has_hooks = self.inner.callbacks.lock().has_hooks();
        if rows.len() > 1
            && Verb::of(&sql) == Verb::Change
            && !has_hooks
// A failed attempt would change these for the batch.
&& !["last_insert_rowid", "changes"].iter().any(|name| mentions(&sql, name))
            && self.inner.node.core()?.writes.has_write_lock()
        {
            self.run(Vec::new(), CallKind::Repeated(Vec::new())).await?;
            let (mut statements, mut repeats, mut rest) = (Vec::new(), Vec::new(), &rows[..]);
            while let Some(first) = rest.split_off_first() {
                statements.push(Statement::new(&sql, first.clone()));
                repeats.push(Repeats::take(
                    first,
                    &mut rest,
                    (chunk_bytes() / 2).saturating_sub(first.size()),
                ));
            }
            match self.run(statements, CallKind::Repeated(repeats)).await {
                // A batch finds the row that failed, and can call the session's functions.
                Err(_) if self.check().is_ok() => {}
                results => return Ok(TransactionResult::total(&results?)),
            }
        }
        let statements: Vec<_> = rows.into_iter().map(|row| Statement::new(&sql, row)).collect();
        Ok(TransactionResult::total(&self.execute_batch(statements).await?))
    }
}
