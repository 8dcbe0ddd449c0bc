//! [`Outbox`]: writes that wait on this node's disk until the cluster can take them.

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Params, Statement};
use quorumlite_base::value::Value;
use quorumlite_cluster::codec::{changes_from_proto, row_from_proto, statement_from_proto};
use quorumlite_cluster::proto::OutboxRecord;
use tokio::sync::oneshot;

use super::Database;
use crate::backend::Request;
use crate::ipc::protocol::outbox_call::Call;
use crate::ipc::protocol::reply::Body;
use crate::ipc::protocol::{Empty, body_of};

impl Database {
    /// The durable outbox of the node's directory, which all its handles and processes share. The
    /// writes that are added through the result go to this database.
    pub fn outbox(&self) -> Outbox {
        Outbox { database: self.clone() }
    }
}

/// Writes that survive restarts and any time offline (`docs/concepts/devices.md`).
///
/// While the node is open, it sends them in the order of their IDs. Each is applied exactly once,
/// or is listed as [rejected](Outbox::rejected). On a dial-out replica, reads show the pending
/// writes. Each change causes an [`OutboxChanged`](crate::EventKind::OutboxChanged) event.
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
    /// The name of its database.
    pub database: String,
    /// The statements, which are applied atomically. Those of a transaction include its reads.
    pub statements: Vec<Statement>,
    /// Why the write was rejected, if it was.
    pub error: Option<Error>,
    /// When it was added, in milliseconds since 1970 by this node's clock. It is 0 if version 0.3
    /// has stored it.
    pub added_at_ms: u64,
    /// When this node has learnt of its rejection, in the same unit.
    pub rejected_at_ms: Option<u64>,
    /// The rows that a rejected write has changed on its device, in their order. A pending write has
    /// none, and neither has one that a member or version 0.4 has stored.
    pub rows: Vec<OutboxRow>,
}

/// What one statement of a rejected write has done to one row (`docs/concepts/conflicts.md`). Each
/// list of values has one for each of the `columns`.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct OutboxRow {
    /// The name of its table.
    pub table: String,
    /// For a plain UPDATE, the key and the assigned ones. Otherwise all that are not generated.
    pub columns: Vec<String>,
    /// The columns that identify the row.
    pub key: Vec<String>,
    /// The values before the statement, or `None` if it has inserted the row.
    pub seen: Option<Vec<Value>>,
    /// The values after it, or `None` if it has deleted the row.
    pub wanted: Option<Vec<Value>>,
    /// The confirmed values on this device now, or `None` if no row has that key. A column that no
    /// longer exists is NULL.
    pub found: Option<Vec<Value>>,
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
    /// A dial-out replica first runs the write on its own copy, and fails as
    /// [`Database::execute`] would there, or if it lets SQLite choose a key
    /// (`FORBIDDEN_OFFLINE_KEY`). A member only compiles it: `Sql` or `Forbidden`. `Busy`
    /// beyond 16 MiB. Nothing is stored after any of these.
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
        let settings = self.database.backend.sql().settings;
        let complete = |statement: Statement| Statement {
            settings: statement.settings.or(settings),
            ..statement
        };
        self.add_in_order(statements.into_iter().map(Into::into).map(complete).collect())
    }

    fn add_in_order(&self, statements: Vec<Statement>) -> Boxed<'static, Result<u64>> {
        let backend = self.database.backend.clone();
        let (done, next) = oneshot::channel();
        let previous = self.database.last_outbox_add.lock().replace(next);
        let task = self.database.backend.runtime().spawn(async move {
            let _done = done;
            if let Some(previous) = previous {
                _ = previous.await;
            }
            backend.check_open()?;
            Ok(backend.add_to_outbox(&statements, &[], None).await?.0)
        });
        boxed(async move { task.await.map_err(|e| Error::interrupted().with_source(e))? })
    }

    /// The writes without a known outcome, oldest first. An applied write stays in this list until
    /// this node has its commit.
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

    /// Replaces the rejected write `id` by a pending one, and returns the ID of that.
    ///
    /// The new write sets only the columns that the old one has changed, whatever they have now, and
    /// repeats an addition. It inserts or overwrites the inserted rows, and deletes the deleted
    /// ones. A write without [rows](OutboxWrite::rows) runs its statements again.
    ///
    /// # Errors
    /// As [`Outbox::add`], and `Conflict` (`OUTBOX_CONFLICT`) if an updated row is gone. The write
    /// then stays rejected. `Config` (`CONFIG_INVALID`) if no rejected write has this ID.
    pub async fn apply_again(&self, id: u64) -> Result<u64> {
        Ok(body_of!(OutboxAdded, self.call(Call::ApplyAgain(id), None).await?)?.id)
    }

    /// Waits until every write that is pending now has been applied or rejected. Look at
    /// [`Outbox::rejected`] afterwards.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT`) if some are still pending, which does not cancel them.
    pub async fn flush(&self, timeout: Option<Duration>) -> Result<()> {
        self.call(Call::Flush(Empty {}), timeout).await.map(drop)
    }

    async fn list(&self, call: Call) -> Result<Vec<OutboxWrite>> {
        let list = body_of!(OutboxRecords, self.call(call, None).await?)?;
        list.records.into_iter().map(write_of).collect()
    }

    async fn call(&self, call: Call, timeout: Option<Duration>) -> Result<Option<Body>> {
        self.database.backend.ask(Request::Outbox(call, timeout)).await
    }
}

fn write_of(record: OutboxRecord) -> Result<OutboxWrite> {
    let id = record.id();
    let added_at_ms = record.added_at_ms();
    let OutboxRecord { database, statements, error, rejected_at_ms, changes, found, .. } = record;
    let changes = changes_from_proto(changes.unwrap_or_default())?;
    let mut found = found.into_iter().map(|row| row.new.map(row_from_proto));
    let mut rows = Vec::with_capacity(changes.rows.len());
    for row in changes.rows {
        let table = &changes.tables[row.table];
        let key = table.columns.iter().filter(|column| column.is_key);
        rows.push(OutboxRow {
            table: table.name.clone(),
            columns: table.columns.iter().map(|column| column.name.clone()).collect(),
            key: key.map(|column| column.name.clone()).collect(),
            seen: row.old,
            wanted: row.new,
            found: found.next().flatten(),
        });
    }
    // Those of a virtual table were only counted.
    rows.retain(|row| !row.columns.is_empty());
    Ok(OutboxWrite {
        id,
        database,
        statements: statements.into_iter().map(statement_from_proto).collect::<Result<_>>()?,
        error: error.map(Error::from),
        added_at_ms,
        rejected_at_ms: (rejected_at_ms != 0).then_some(rejected_at_ms),
        rows,
    })
}
