//! Row streams on the snapshot of a read-only transaction.

use std::sync::{Arc, Weak};

use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_sqlite::StreamTimeouts;

use super::handle::{Inner, Transaction};
use crate::row_stream::RowStream;

impl Transaction {
    /// Streams a result of any size in a [`read_only`](crate::TransactionOptions::read_only)
    /// transaction. All its streams and reads share one snapshot and can be interleaved.
    ///
    /// A stream ends at its last row, or when closed or dropped. Once the transaction ends, it
    /// fails with `CONFIG_TRANSACTION_OVER`. The transaction is not idle while the stream is read;
    /// a stream left unread for [`idle_timeout`](crate::TransactionOptions::idle_timeout) fails
    /// with `BUSY_STREAM_IDLE`. [`total_timeout`](crate::TransactionOptions::total_timeout) ends
    /// both.
    ///
    /// # Errors
    /// As [`Transaction::query`] and [`Node::query_stream`](crate::Node::query_stream). `Config`
    /// (`CONFIG_TRANSACTION_STREAM`) if the transaction is not read-only.
    pub async fn query_stream(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<RowStream> {
        let inner = &*self.inner;
        if !inner.options.read_only {
            return Err(streams_only_read());
        }
        let core = inner.node.core()?;
        let snapshot_reader = self.snapshot_reader().await?;
        core.replica.check_running()?;
        inner.statement_started(false, &self.inner);
        let read_guard = (Streaming(Arc::downgrade(&self.inner)), inner.node.reads().token());
        let deadline = inner.deadline();
        let batch = inner.node.timeout(inner.options.timeout);
        let stream_timeouts =
            StreamTimeouts { batch, idle: inner.options.idle_timeout, is_protected: false };
        let statement = Statement::new(sql, params);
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
}

/// Keeps a transaction from counting as idle.
struct Streaming(Weak<Inner>);

impl Drop for Streaming {
    fn drop(&mut self) {
        if let Some(inner) = self.0.upgrade() {
            inner.statement_ended();
        }
    }
}

fn streams_only_read() -> Error {
    Error::config(
        "CONFIG_TRANSACTION_STREAM",
        "a read-write transaction cannot stream rows, because its commit validates every read: use \
         query(), or begin one with read_only",
    )
}
