//! Runs a client's reads, and keeps its cursors.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Rows;
use quorumlite_cluster::consensus::codec::{rows_to_proto, statement_from_proto};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::client::Client;
use crate::local::ReadOptions;
use crate::protocol::{Cursor, Empty, Read, ReadMode, Reply, from_micros, reply, unsupported};
use crate::row_stream::RowStream;

struct OpenCursor {
    rows: RowStream,
    _delay: TaskTrackerToken,
}

impl Client {
    /// Returns the rows that are ready. If more rows or an error may follow, the stream becomes an
    /// object that delays shutdown.
    pub(super) async fn cursor(&self, mut rows: RowStream) -> Result<Cursor> {
        let (first, is_complete) = rows.take_ready();
        let id = match is_complete {
            true => 0,
            false => self.insert(Arc::new(OpenCursor { rows, _delay: self.delay_shutdown() })),
        };
        Ok(Cursor { id, first: Some(rows_to_proto(&first)) })
    }
}

/// `cancel` ends a blocking read, whose future cannot be dropped while it runs.
pub(super) async fn handle(
    client: &Arc<Client>,
    read: Read,
    timeout: Option<Duration>,
    cancel: &Cancel,
) -> Result<Reply> {
    let mode = ReadMode::try_from(read.mode).map_err(|_| unsupported())?;
    let statement = statement_from_proto(read.statement.unwrap_or_default())?;
    let duration = |micros: u64| from_micros(micros).min(FOREVER);
    let options = ReadOptions {
        consistency: read.consistency.map(|level| level.parse()).transpose()?,
        max_staleness: read.max_staleness_us.map(duration),
        timeout,
        cancel: (mode == ReadMode::TryBlocking).then(|| cancel.clone()),
        idle_timeout: read.idle_timeout_us.map(duration),
        max_bytes: read.max_bytes.map(|bytes| bytes as usize),
    };
    let node = &client.local;
    let rows = match mode {
        ReadMode::TryInline => node.try_query(&statement, statement.settings, &options, false)?,
        ReadMode::TryBlocking => node.try_query(&statement, statement.settings, &options, true)?,
        ReadMode::Query => match node.try_query(&statement, statement.settings, &options, false) {
            Ok(Some(rows)) => Some(rows),
            _ => Some(node.query_with(statement, options).await?),
        },
        ReadMode::Stream => {
            let _delay = client.delay_shutdown();
            if client.is_draining() {
                return Ok(reply::Body::Moved(Empty {}).into());
            }
            let rows = node.query_stream(statement, options).await?;
            return Ok(reply::Body::Cursor(client.cursor(rows).await?).into());
        }
    };
    Ok(rows_reply(rows))
}

/// Returns a cursor's next batch, and drops the cursor at its end.
pub(super) async fn fetch(client: &Arc<Client>, id: u64) -> Result<Reply> {
    let cursor = client.get::<OpenCursor>(id)?;
    let rows = cursor.rows.next_batch().await;
    if !matches!(rows, Ok(Some(_))) {
        client.release(id);
    }
    rows.map(rows_reply)
}

fn rows_reply(rows: Option<Rows>) -> Reply {
    rows.map_or_else(Reply::default, |rows| reply::Body::Rows(rows_to_proto(&rows)).into())
}
