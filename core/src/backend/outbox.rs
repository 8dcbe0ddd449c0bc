//! The calls of the outbox, and the ordinary writes that the option `offline_writes` sends there.

use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_cluster::proto::OutboxRecord;
use quorumlite_cluster::{Write, codec};
use quorumlite_sqlite::{Pragma, Step, begins_with, has_keyword, is_definition};
use quorumlite_system::CommandResult;
use quorumlite_vfs::CONDITIONS_TABLE;

use super::{Backend, Route};
use crate::handle::write_queue::GroupSender;
use crate::ipc::protocol::outbox_call::Call;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{Empty, OutboxAdded, OutboxCall, OutboxRecords, body_of, request};
use crate::local::LocalNode;
use crate::options::ReadOptions;

impl Backend {
    /// Answers `call` here, or sends it to the node's owner.
    pub(crate) fn outbox_call(
        &self,
        call: Call,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<Option<Body>>> {
        let body = |call| request::Body::Outbox(OutboxCall { call: Some(call) });
        match (self.route(), call) {
            (_, Call::Add(_)) if self.sql.fence.is_some() => boxed(async {
                let message = "the one active instance of `quorumlite run` cannot use the outbox, \
                               which would send its writes after it has been replaced: write \
                               directly, or use --instances all";
                Err(Error::invalid(message))
            }),
            (Route::Local(node), call) => boxed(answer(node, call, timeout)),
            (Route::Remote(node), add @ Call::Add(_)) => boxed(node.call_once(body(add), timeout)),
            (Route::Remote(node), call) => boxed(node.ask(body(call), timeout)),
        }
    }

    /// Adds one atomic write to the outbox. Returns its ID, and on a device its results there.
    pub(crate) async fn add_to_outbox(
        &self,
        statements: &[Statement],
        steps: &[Step],
        timeout: Option<Duration>,
    ) -> Result<(u64, Vec<ExecuteResult>)> {
        let record = OutboxRecord {
            database: self.sql.database.to_string(),
            statements: statements.iter().map(codec::statement_to_proto).collect(),
            steps: steps.iter().map(codec::step_to_proto).collect(),
            ..OutboxRecord::default()
        };
        let added = match self.outbox_call(Call::Add(record.clone()), timeout).await {
            // The statements were checked against this node's copy, which may lack a new table. Only
            // then does the call wait, so that a valid write never depends on the cluster.
            Err(error) if error.kind() == ErrorKind::Sql => {
                let as_for_a_query = ReadOptions { timeout, ..ReadOptions::default() };
                self.catch_up(&as_for_a_query, 0).await.map_err(|_| error)?;
                self.outbox_call(Call::Add(record), timeout).await?
            }
            added => added?,
        };
        let OutboxAdded { id, results } = body_of!(OutboxAdded, added)?;
        Ok((id, codec::results_from_proto(results.unwrap_or_default())?))
    }

    /// Sends `write` through the outbox, or after that if it needs the cluster's answer.
    async fn write_offline(&self, write: Write, deadline: Instant) -> CommandResult {
        let timeout = || Some(deadline.saturating_duration_since(env::now()));
        if write.key.is_none() && !write.statements.iter().any(needs_cluster) {
            let (id, results) =
                self.add_to_outbox(&write.statements, &write.steps, timeout()).await?;
            let index = self.position();
            let pending = |result| ExecuteResult { index, outbox_id: Some(id), ..result };
            return Ok(results.into_iter().map(pending).collect());
        }
        if self.shared().pending_writes().is_some() {
            // Unlike the flush, this fails at once while the device is offline.
            let consistency = Some(Consistency::Acknowledged);
            let online = ReadOptions { consistency, timeout: timeout(), ..ReadOptions::default() };
            self.catch_up(&online, 0).await?;
            let flushed = self.outbox_call(Call::Flush(Empty {}), timeout()).await;
            flushed.map_err(|error| error.with_effect(Effect::None))?;
        }
        self.send_directly(vec![write], deadline).await?.swap_remove(0)
    }
}

/// The sender of a handle with `offline_writes`.
impl GroupSender for Backend {
    fn send_group<'a>(
        &'a self,
        database: &'a str,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Boxed<'a, Vec<CommandResult>> {
        debug_assert_eq!(database, &*self.sql.database);
        boxed(async move {
            let mut results = Vec::with_capacity(writes.len());
            for write in writes {
                results.push(self.write_offline(write, deadline).await);
            }
            results
        })
    }
}

/// Whether `statement` does more than change rows, so that its caller must learn its outcome.
fn needs_cluster(Statement { sql, .. }: &Statement) -> bool {
    is_definition(sql)
        || begins_with(sql, &["ANALYZE", "REINDEX"])
        || Pragma::of(sql).is_some_and(|pragma| pragma.is_stored() && pragma.argument.is_some())
        || has_keyword(sql, CONDITIONS_TABLE)
}

async fn answer(node: &LocalNode, call: Call, timeout: Option<Duration>) -> Result<Option<Body>> {
    let list = |records| Some(Body::OutboxRecords(OutboxRecords { records }));
    match call {
        Call::Add(record) => {
            let (id, results) = node.add_to_outbox(record, timeout).await?;
            let results = Some(codec::results_to_proto(&results));
            Ok(Some(Body::OutboxAdded(OutboxAdded { id, results })))
        }
        Call::Pending(_) => node.core()?.outbox.list(false).await.map(list),
        Call::Rejected(_) => node.core()?.outbox.list(true).await.map(list),
        Call::Dismiss(id) => node.core()?.outbox.dismiss(id).await.map(|()| None),
        Call::Flush(_) => {
            let flush = node.core()?.outbox.flush(node.deadline(timeout));
            node.closing().unless(flush).await.map(|()| None)
        }
    }
}
