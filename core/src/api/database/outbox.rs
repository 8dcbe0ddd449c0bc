//! [`Outbox`]: writes that wait on this node's disk until the cluster can take them.

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_cluster::codec::{statement_from_proto, statement_to_proto, statements_from_proto};
use quorumlite_cluster::proto::OutboxRecord;
use tokio::sync::oneshot;

use super::Database;
use crate::backend::Route;
use crate::ipc::protocol::outbox_call::Call;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{Empty, OutboxCall, OutboxRecords, body_of, request};
use crate::local::LocalNode;

impl Database {
    /// The durable outbox of the node's directory, which all its handles and processes share. The
    /// writes that are added through the result go to this database.
    pub fn outbox(&self) -> Outbox {
        Outbox { database: self.clone() }
    }
}

/// Writes that survive restarts and any time offline (`docs/devices.md`).
///
/// While the node is open, it sends them in the order of their IDs. Each is applied exactly once,
/// or is listed as [rejected](Outbox::rejected). Reads do not show pending writes. Each change
/// causes an [`OutboxChanged`](crate::EventKind::OutboxChanged) event.
///
/// Every call may fail with `Closed`, or with `Unavailable` (`DISK_ERROR`) if the disk fails.
#[derive(Debug, Clone)]
pub struct Outbox {
    database: Database,
}

/// A pending or rejected write of an [`Outbox`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct OutboxWrite {
    /// The ID that [`Outbox::add`] returned. IDs increase, with gaps.
    pub id: u64,
    /// The statements, which are applied atomically.
    pub statements: Vec<Statement>,
    /// Why the write was rejected, if it was.
    pub error: Option<Error>,
}

impl Outbox {
    /// Adds a write, and returns its ID once it is on this node's disk. Needs no network.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let outbox = node.outbox();
    /// outbox.add("INSERT INTO person(name) VALUES (?)", params!["ann"]).await?;
    /// outbox.flush(None).await?;
    /// assert!(outbox.rejected().await?.is_empty());
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// `Forbidden` or `Sql` if the text alone shows that it cannot run; `Busy` beyond 16 MiB.
    pub async fn add(&self, sql: impl Into<String>, params: impl Into<Params>) -> Result<u64> {
        self.add_batch([Statement::new(sql, params)]).await
    }

    /// Like [`Outbox::add`], for several statements that are applied or rejected together. The
    /// call fixes the write's order among those of this handle, and dropping the future does not
    /// cancel it.
    ///
    /// # Errors
    /// As [`Outbox::add`], and `Config` (`CONFIG_INVALID`) if there is no statement.
    pub fn add_batch<I: IntoIterator<Item: Into<Statement>>>(
        &self,
        statements: I,
    ) -> impl Future<Output = Result<u64>> + Send + use<I> {
        let sql = self.database.backend.sql();
        let encode = |statement: Statement| {
            let settings = statement.settings.or(sql.settings);
            statement_to_proto(&Statement { settings, ..statement })
        };
        let statements = statements.into_iter().map(|statement| encode(statement.into())).collect();
        self.add_record(OutboxRecord {
            statements,
            database: sql.database.to_string(),
            ..OutboxRecord::default()
        })
    }

    fn add_record(&self, record: OutboxRecord) -> Boxed<'static, Result<u64>> {
        let this = self.clone();
        let (done, next) = oneshot::channel();
        let previous = self.database.last_outbox_add.lock().replace(next);
        let task = self.database.backend.runtime().spawn(async move {
            let _done = done;
            if let Some(previous) = previous {
                _ = previous.await;
            }
            body_of!(Number, this.call(Call::Add(record), None).await?)
        });
        boxed(async move { task.await.map_err(|e| Error::interrupted().with_source(e))? })
    }

    /// The writes without a known outcome, oldest first. An applied write stays in this list until
    /// local reads show it.
    ///
    /// # Errors
    /// `Unavailable` (`DISK_ERROR`) if the outbox cannot be read.
    pub async fn pending(&self) -> Result<Vec<OutboxWrite>> {
        self.list(Call::Pending(Empty {})).await
    }

    /// The rejected writes, oldest first. They stay on disk until they are dismissed.
    ///
    /// # Errors
    /// `Unavailable` (`DISK_ERROR`) if the outbox cannot be read.
    pub async fn rejected(&self) -> Result<Vec<OutboxWrite>> {
        self.list(Call::Rejected(Empty {})).await
    }

    /// Deletes the rejected write `id`, if it exists.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if the write is pending.
    pub async fn dismiss(&self, id: u64) -> Result<()> {
        self.call(Call::Dismiss(id), None).await.map(drop)
    }

    /// Waits until every write that is pending now has been applied or rejected.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT`) if some are still pending, which does not cancel them.
    pub async fn flush(&self, timeout: Option<Duration>) -> Result<()> {
        self.call(Call::Flush(Empty {}), timeout).await.map(drop)
    }

    async fn list(&self, call: Call) -> Result<Vec<OutboxWrite>> {
        let list = body_of!(OutboxRecords, self.call(call, None).await?)?;
        let convert = |record: OutboxRecord| {
            let id = record.id();
            let statements = record.statements.into_iter().map(statement_from_proto);
            let statements = statements.collect::<Result<_>>()?;
            Ok(OutboxWrite { id, statements, error: record.error.map(Error::from) })
        };
        list.records.into_iter().map(convert).collect()
    }

    pub(crate) fn call(
        &self,
        call: Call,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<Option<Body>>> {
        let body = |call| request::Body::Outbox(OutboxCall { call: Some(call) });
        match (self.database.backend.route(), call) {
            (_, Call::Add(_)) if self.database.backend.sql().fence.is_some() => boxed(async {
                let message = "the one active instance of `quorumlite run` cannot use the outbox, \
                               which would send its writes after it has been replaced: write \
                               directly, or use --instances all";
                Err(Error::invalid(message))
            }),
            (Route::Local(node), call) => boxed(run(node, call, timeout)),
            (Route::Remote(node), add @ Call::Add(_)) => boxed(node.call_once(body(add), timeout)),
            (Route::Remote(node), call) => boxed(node.ask(body(call), timeout)),
        }
    }
}

async fn run(node: &LocalNode, call: Call, timeout: Option<Duration>) -> Result<Option<Body>> {
    let outbox = &node.core()?.outbox;
    let deadline = node.deadline(timeout);
    let list = |records| Some(Body::OutboxRecords(OutboxRecords { records }));
    match call {
        Call::Add(record) => {
            let _in_flight = node.writes().token();
            let statements = statements_from_proto(record.statements)?;
            Ok(Some(Body::Number(outbox.add(&record.database, &statements).await?)))
        }
        Call::Pending(_) => outbox.list(false).await.map(list),
        Call::Rejected(_) => outbox.list(true).await.map(list),
        Call::Dismiss(id) => outbox.dismiss(id).await.map(|()| None),
        Call::Flush(_) => node.closing().unless(outbox.flush(deadline)).await.map(|()| None),
    }
}
