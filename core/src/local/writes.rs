//! The writes of a handle to a node in this process.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::statement::ExecuteResult;
use quorumlite_cluster::proto::OutboxRecord;
use quorumlite_cluster::{Caller, ClusterCore, Write, codec, log_index};
use quorumlite_system::{Action, CommandResult, Key};

use super::LocalNode;
use crate::handle::write_queue::GroupSender;

impl LocalNode {
    /// Changes a lock or a feed, which the metrics omit. This works while the handle closes.
    pub(crate) fn command(
        &self,
        action: Action,
        caller: Caller,
        deadline: Instant,
    ) -> Boxed<'_, CommandResult> {
        boxed(async move {
            let result = self.inner.core.writes.command(action, caller, deadline).await;
            self.advance_to(log_index(&result));
            result
        })
    }

    /// Adds the statements of `record` to the outbox. This works while the handle closes.
    pub(crate) async fn add_to_outbox(
        &self,
        record: OutboxRecord,
        timeout: Option<Duration>,
    ) -> Result<(u64, Vec<ExecuteResult>)> {
        let _in_flight = self.handle().writes.token();
        let statements = codec::statements_from_proto(record.statements)?;
        let steps = codec::steps_from_proto(record.steps)?;
        let outbox = &self.inner.core.outbox;
        outbox.add(&record.database, &statements, &steps, self.handle().timeout(timeout)).await
    }

    /// Fails if this replica knows that `key` is used in `database`.
    pub(crate) async fn check_key(&self, database: &str, key: Key) -> Result<()> {
        self.core()?.databases.check_key(database, key, self.handle().deadline(None)).await
    }
}

// The queue holds the core and not the handle, so that dropping the handle closes the queue.
impl GroupSender for Arc<ClusterCore> {
    fn send_group<'a>(
        &'a self,
        database: &'a str,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Boxed<'a, Vec<CommandResult>> {
        boxed(async move {
            let started = env::now();
            let results = match <[Write; 1]>::try_from(writes) {
                Ok([write]) => vec![self.writes.execute(database, write, deadline).await],
                Err(writes) => boxed(self.writes.execute_group(database, writes, deadline)).await,
            };
            self.counters().write_latency.record(env::since(started));
            for result in results.iter() {
                self.counters().wrote(result);
            }
            let index = results.iter().map(log_index).max().unwrap_or(0);
            self.replica.memory().session_index.fetch_max(index, Ordering::SeqCst);
            results
        })
    }
}
