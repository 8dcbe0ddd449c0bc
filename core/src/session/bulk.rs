//! Calls with many parameter sets or large results.

use quorumlite_base::error::Result;
use quorumlite_base::statement::{Params, Statement};
use quorumlite_sqlite::{Verb, mentions};

use super::limited::LimitedWrite;
use super::local::{Inner, LocalSession, no_result};
use super::open::Form;
use crate::row_stream::RowStream;
use crate::transaction::{LocalTransaction, TransactionMode, TransactionResult};

impl LocalSession {
    pub(crate) async fn execute_many(
        &self,
        sql: impl Into<String>,
        rows: Vec<Params>,
    ) -> Result<TransactionResult> {
        let sql = sql.into();
        let mut guard = self.lock().await;
        if guard.state.open.is_some()
            && Verb::of(&sql) == Verb::Change
            && !mentions(&sql, "changes")
            && LimitedWrite::of(&sql).is_none()
            && !guard.state.temporary.is_used_by(&sql)
        {
            let results = self.write(&mut guard.state, vec![sql.into()], Form::Many(rows)).await;
            guard.state.clear_ended();
            return results?.pop().ok_or_else(no_result);
        }
        drop(guard);
        let statements: Vec<_> = rows.into_iter().map(|row| Statement::new(&sql, row)).collect();
        Ok(TransactionResult::total(&self.execute_batch(statements).await?))
    }

    pub(crate) async fn execute_streaming(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<(TransactionResult, Option<RowStream>)> {
        let mut result = self.execute_as(Statement::new(sql, params), Form::Streaming).await?;
        let rest @ Some(_) = result.take_rest() else { return Ok((result, None)) };
        let first = result.take_rows();
        let (head, closing) =
            (TransactionResult::of_rows(first.like(Vec::new())), &self.inner.closing);
        let stream = match &self.lock().await.state.open {
            Some(open) => open.transaction.stream_of(first, rest, closing),
            None => RowStream::spooled(first, rest, closing, Box::new(|| ())),
        };
        Ok((head, Some(stream)))
    }

    /// Runs a query whose result does not fit in memory, in a transaction of its own.
    pub(super) async fn read_large(&self, statement: Statement) -> Result<TransactionResult> {
        let Inner { node, options, .. } = &*self.inner;
        let transaction = LocalTransaction::new(
            node,
            options.of_transaction(TransactionMode::Deferred),
            options.after,
        )?;
        *self.inner.transaction.lock() = transaction.canceller();
        transaction.set_callbacks(self.callbacks());
        transaction.execute_streaming(vec![statement]).await?.pop().ok_or_else(no_result)
    }
}
