//! A client's reads, which are repeated after a takeover.

use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_cluster::consensus::codec::{rows_from_proto, statement_to_proto};

use super::call::PING_TIMEOUT;
use super::{Link, RemoteNode};
use crate::local::ReadOptions;
use crate::protocol::{Read, ReadMode, reply, request, to_micros, unexpected};
use crate::row_stream::RowStream;

/// How long an inline read waits. The owner gives up much sooner, but must be scheduled first.
const INLINE_LIMIT: Duration = Duration::from_millis(20);

impl RemoteNode {
    pub(crate) fn query_with(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> Boxed<'_, Result<Rows>> {
        boxed(async move {
            match self.send_read(&statement, &options, ReadMode::Query).await? {
                (reply::Body::Rows(rows), _) => rows_from_proto(Some(rows)),
                _ => Err(unexpected()),
            }
        })
    }

    pub(crate) fn query_stream(
        &self,
        statement: Statement,
        options: ReadOptions,
    ) -> Boxed<'_, Result<RowStream>> {
        boxed(async move {
            match self.send_read(&statement, &options, ReadMode::Stream).await? {
                (reply::Body::Cursor(cursor), link) => {
                    RowStream::remote(&link, cursor, self.read_cancel(&options))
                }
                _ => Err(unexpected()),
            }
        })
    }

    pub(crate) fn try_query(
        &self,
        statement: &Statement,
        settings: ConnectionSettings,
        options: &ReadOptions,
        may_block: bool,
    ) -> Result<Option<Rows>> {
        self.check_open()?;
        let (mode, limit) = if may_block {
            // A responsive owner reports the timeout first.
            (ReadMode::TryBlocking, self.timeout(options.timeout) + PING_TIMEOUT)
        } else if super::may_block() {
            (ReadMode::TryInline, INLINE_LIMIT)
        } else {
            return Ok(None);
        };
        let (link, cancel, started) = (self.last_link(), self.read_cancel(options), env::now());
        let body = read_request(statement, settings, options, mode);
        let Some(mut reply) = link.call_blocking(&body, options.timeout, limit, &cancel) else {
            let timed_out = || (env::since(started) >= limit).then(|| link.shared().unresponsive());
            return cancel.reason().or_else(timed_out).filter(|_| may_block).map_or(Ok(None), Err);
        };
        match reply.take_body()? {
            Some(reply::Body::Rows(rows)) => rows_from_proto(Some(rows)).map(Some),
            Some(_) => Err(unexpected()),
            None => Ok(None),
        }
    }

    async fn send_read(
        &self,
        statement: &Statement,
        options: &ReadOptions,
        mode: ReadMode,
    ) -> Result<(reply::Body, Link)> {
        self.check_open()?;
        let call =
            self.call(read_request(statement, statement.settings, options, mode), options.timeout);
        let (reply, link) = match &options.cancel {
            Some(cancel) => cancel.unless(call).await?,
            None => call.await?,
        };
        Ok((reply.body.ok_or_else(unexpected)?, link))
    }

    fn read_cancel(&self, options: &ReadOptions) -> Cancel {
        Cancel::child(std::iter::once(self.closing()).chain(&options.cancel))
    }
}

fn read_request(
    statement: &Statement,
    settings: ConnectionSettings,
    options: &ReadOptions,
    mode: ReadMode,
) -> request::Body {
    let mut statement = statement_to_proto(statement);
    statement.settings = settings.to_bits();
    request::Body::Read(Read {
        statement: Some(statement),
        mode: mode.into(),
        consistency: options.consistency.map(|level| level.as_str().to_owned()),
        max_staleness_us: options.max_staleness.map(to_micros),
        idle_timeout_us: options.idle_timeout.map(to_micros),
        max_bytes: options.max_bytes.map(|bytes| bytes as u64),
    })
}
