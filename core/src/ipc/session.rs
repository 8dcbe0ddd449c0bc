//! [`ClientSession`]: a [`Session`](crate::Session) on a connection of its own.

use std::time::Duration;

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_cluster::consensus::codec::{rows_from_proto, statement_to_proto};
use tokio::sync::Mutex;

use super::connection::{Connection, unexpected};
use super::wire::{Batch, ReplyBody, RequestBody, SessionStart, to_micros};
use crate::session::SessionOptions;

/// Created by [`Client::session`](super::Client::session). Dropping it rolls back.
///
/// Calls fail as on a [`Session`](crate::Session), and with `ATTACH_FAILED` if the node is gone. A
/// dropped call keeps running until the next one, such as [`ClientSession::cancel`].
pub struct ClientSession {
    connection: Mutex<Connection>,
}

/// The result of a statement.
#[derive(Debug)]
pub struct StatementResult {
    /// The columns, with all rows or none of them.
    pub rows: Rows,
    /// Whether the rows must be fetched with [`ClientSession::more_rows`].
    pub has_more: bool,
}

impl ClientSession {
    pub(super) fn new(connection: Connection) -> ClientSession {
        ClientSession { connection: Mutex::new(connection) }
    }

    /// Restarts the session with these options, keeping its position. Returns its consistency
    /// level.
    pub async fn begin(&self, options: &SessionOptions) -> Result<Consistency> {
        let start = SessionStart {
            consistency: options.consistency.map(|level| level.as_str().to_owned()),
            idle_timeout_us: to_micros(options.idle_timeout),
            total_timeout_us: to_micros(options.total_timeout),
            after: options.after,
        };
        match self.call(RequestBody::Session(start), options.timeout).await? {
            Some(ReplyBody::Consistency(level)) => level.parse(),
            _ => Err(unexpected()),
        }
    }

    /// Runs one statement of any kind.
    pub async fn run(&self, statement: &Statement) -> Result<StatementResult> {
        let (rows, has_more) =
            match self.call(RequestBody::Run(statement_to_proto(statement)), None).await? {
                Some(ReplyBody::Rows(rows)) => (rows, false),
                Some(ReplyBody::Columns(rows)) => (rows, true),
                _ => return Err(unexpected()),
            };
        Ok(StatementResult { rows: rows_from_proto(Some(rows))?, has_more })
    }

    /// The next rows of the last statement, or `None` at the end.
    pub async fn more_rows(&self) -> Result<Option<Rows>> {
        match self.call(RequestBody::MoreRows(()), None).await? {
            Some(ReplyBody::Rows(rows)) => rows_from_proto(Some(rows)).map(Some),
            None => Ok(None),
            _ => Err(unexpected()),
        }
    }

    /// Like [`ClientSession::run`], but collects all rows.
    pub async fn execute(&self, statement: &Statement) -> Result<Rows> {
        let StatementResult { rows: head, has_more } = self.run(statement).await?;
        if !has_more {
            return Ok(head);
        }
        let mut all = Vec::new();
        while let Some(rows) = self.more_rows().await? {
            all.extend(rows.into_values());
        }
        Ok(head.like(all))
    }

    /// Runs a read-only statement outside the transaction, at the session's consistency level.
    pub async fn read(&self, statement: &Statement, timeout: Option<Duration>) -> Result<Rows> {
        match self.call(RequestBody::Read(statement_to_proto(statement)), timeout).await? {
            Some(ReplyBody::Rows(rows)) => rows_from_proto(Some(rows)),
            _ => Err(unexpected()),
        }
    }

    /// Runs several writes atomically.
    pub async fn execute_batch(&self, statements: &[Statement]) -> Result<()> {
        let statements = statements.iter().map(statement_to_proto).collect();
        self.call(RequestBody::Batch(Batch { statements }), None).await.map(drop)
    }

    /// The values of `changes()` and `total_changes()`.
    pub async fn changes(&self) -> Result<(u64, u64)> {
        match self.call(RequestBody::Changes(()), None).await? {
            Some(ReplyBody::Changes(changes)) => Ok((changes.last, changes.total)),
            _ => Err(unexpected()),
        }
    }

    /// Whether a transaction is open.
    pub async fn in_transaction(&self) -> Result<bool> {
        Ok(self.call(RequestBody::InTransaction(()), None).await?
            == Some(ReplyBody::InTransaction(true)))
    }

    /// Cancels a dropped call and discards unread rows.
    pub async fn cancel(&self) -> Result<()> {
        self.call(RequestBody::Cancel(()), None).await.map(drop)
    }

    async fn call(
        &self,
        body: RequestBody,
        timeout: Option<Duration>,
    ) -> Result<Option<ReplyBody>> {
        self.connection.lock().await.call(body, timeout).await
    }
}
