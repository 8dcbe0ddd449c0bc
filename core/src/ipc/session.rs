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

/// Made by [`Client::session`](super::Client::session). Dropping it rolls back.
///
/// Each call fails as that of a [`Session`](crate::Session) does, and with `ATTACH_FAILED` where the node has gone. A call that
/// is dropped goes on in the node until the next one, such as [`ClientSession::forget`].
pub struct ClientSession {
    connection: Mutex<Connection>,
}

/// What a statement gives.
#[derive(Debug)]
pub struct Answer {
    /// The columns, with all rows or none of them.
    pub rows: Rows,
    /// Whether [`ClientSession::more_rows`] has to be asked.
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

    /// Carries out one statement, whatever it is.
    pub async fn run(&self, statement: &Statement) -> Result<Answer> {
        let (rows, has_more) =
            match self.call(RequestBody::Run(statement_to_proto(statement)), None).await? {
                Some(ReplyBody::Rows(rows)) => (rows, false),
                Some(ReplyBody::Columns(rows)) => (rows, true),
                _ => return Err(unexpected()),
            };
        Ok(Answer { rows: rows_from_proto(Some(rows))?, has_more })
    }

    /// The next rows of the last statement; none at their end.
    pub async fn more_rows(&self) -> Result<Option<Rows>> {
        match self.call(RequestBody::MoreRows(()), None).await? {
            Some(ReplyBody::Rows(rows)) => rows_from_proto(Some(rows)).map(Some),
            None => Ok(None),
            _ => Err(unexpected()),
        }
    }

    /// As [`ClientSession::run`], with all rows at once.
    pub async fn execute(&self, statement: &Statement) -> Result<Rows> {
        let Answer { rows: head, has_more } = self.run(statement).await?;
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

    /// Carries out several writes, all or none of them.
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
        Ok(self.call(RequestBody::InTransaction(()), None).await? == Some(ReplyBody::Yes(true)))
    }

    /// Cancels a dropped call and discards unread rows.
    pub async fn forget(&self) -> Result<()> {
        self.call(RequestBody::Forget(()), None).await.map(drop)
    }

    async fn call(
        &self,
        body: RequestBody,
        timeout: Option<Duration>,
    ) -> Result<Option<ReplyBody>> {
        self.connection.lock().await.call(body, timeout).await
    }
}
