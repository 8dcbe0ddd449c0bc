//! The calls of the outbox, and the ordinary writes that the option `offline_writes` sends there.

use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_cluster::proto::OutboxRecord;
use quorumlite_cluster::{Write, codec};
use quorumlite_sqlite::{Pragma, Step, begins_with, has_keyword, is_definition};
use quorumlite_system::CommandResult;
use quorumlite_vfs::CONDITIONS_TABLE;

use super::{Backend, Request};
use crate::handle::write_queue::GroupSender;
use crate::ipc::protocol::outbox_call::Call;
use crate::ipc::protocol::{Empty, OutboxAdded, body_of};
use crate::options::ReadOptions;

impl Backend {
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
        let added = match self.ask(Request::Outbox(Call::Add(record.clone()), timeout)).await {
            // The statements were checked against this node's copy, which may lack a new table. Only
            // then does the call wait, so that a valid write never depends on the cluster.
            Err(error) if error.kind() == ErrorKind::Sql => {
                let as_for_a_query = ReadOptions { timeout, ..ReadOptions::default() };
                self.catch_up(&as_for_a_query, 0).await.map_err(|_| error)?;
                self.ask(Request::Outbox(Call::Add(record), timeout)).await?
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
            let flushed = self.ask(Request::Outbox(Call::Flush(Empty {}), timeout())).await;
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
