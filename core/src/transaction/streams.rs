//! Row streams in a transaction.

use std::sync::Arc;

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_sqlite::{Spool, StreamTimeouts, is_query};

use super::call::{Call, CallKind, CallResult};
use super::local::{Inner, LocalTransaction};
use super::progress::{Progress, RunningQuery, over};
use super::record::{Recorded, TransactionResult};
use crate::row_stream::RowStream;

impl LocalTransaction {
    pub(crate) async fn query_stream(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<RowStream> {
        let (inner, statement) = (&self.inner, Statement::new(sql, params));
        if !inner.options.read_only {
            let kind = if is_query(&statement.sql) { CallKind::Stream } else { CallKind::Read };
            let mut result = self.run(vec![statement], kind).await?.pop().ok_or_else(over)?;
            return Ok(self.stream_of(
                result.take_rows(),
                result.take_rest(),
                inner.node.closing(),
            ));
        }
        let core = inner.node.core()?;
        let snapshot_reader = self.snapshot_reader().await?;
        core.replica.check_running()?;
        let read_guard = (inner.running(), inner.node.reads().token());
        let deadline = inner.deadline();
        let batch = inner.node.timeout(inner.options.timeout);
        let stream_timeouts =
            StreamTimeouts { batch, idle: inner.options.idle_timeout, is_protected: false };
        let readers = core.consensus.database().readers();
        let opened = readers.stream(
            statement,
            Some(snapshot_reader),
            stream_timeouts,
            deadline,
            &inner.cancel,
            read_guard,
        );
        let rows = inner.cancel.unless(opened).await;
        core.counters.read(&rows);
        rows.map(RowStream::new)
    }

    /// Streams a query's rows. The transaction is not idle while they are fetched.
    pub(crate) fn stream_of(
        &self,
        first: Rows,
        rest: Option<Spool>,
        closing: &Cancel,
    ) -> RowStream {
        let transaction = Arc::downgrade(&self.inner);
        let on_fetch = move || drop(transaction.upgrade().map(|inner| inner.running()));
        RowStream::spooled(first, rest, closing, Box::new(on_fetch))
    }

    /// As [`LocalTransaction::execute_batch`], but a query may leave rows for
    /// [`TransactionResult::take_rest`].
    pub(crate) async fn execute_streaming(
        &self,
        statements: Vec<Statement>,
    ) -> Result<Vec<TransactionResult>> {
        self.run(statements, CallKind::Stream).await
    }
}

impl Inner {
    /// Runs the query `sql` through `work`, and returns as soon as it has ended or has many rows.
    pub(super) async fn stream(
        &self,
        progress: &mut Progress,
        sql: String,
        mut call: Call,
        work: impl FnOnce(&mut Call) -> Result<CallResult> + Send + 'static,
    ) -> Result<CallResult> {
        // A slow consumer must leave the query most of its time.
        let (rest, writer, backpressure) =
            Spool::open(env::now() + (call.deadline - env::now()) / 4);
        call.options.spool = Some(writer);
        let done = self.work(false, move || {
            let done = work(&mut call);
            let error = done.as_ref().map_or_else(Some, |done| done.error.as_ref());
            if let Some(writer) = &call.options.spool {
                writer.finish(error.cloned().map_or(Ok(()), Err));
            }
            done
        });
        let Some(first) = std::future::poll_fn(|cx| rest.poll_first(cx)).await else {
            return done.await;
        };
        progress.query = Some(RunningQuery { backpressure: Some(backpressure), done: boxed(done) });
        Ok(CallResult {
            recorded: Vec::from_iter(progress.lock.is_none().then(|| Recorded::tables_of(&sql))),
            results: vec![TransactionResult::spooled(first, rest)],
            ..CallResult::default()
        })
    }
}
