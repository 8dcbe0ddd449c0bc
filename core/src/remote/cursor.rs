//! A [`RowStream`] that fetches its rows from a cursor in the owner.

use futures_util::stream::try_unfold;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Rows;
use quorumlite_cluster::consensus::codec::rows_from_proto;

use super::link::{CallError, Link, RemoteObject};
use crate::protocol::{Cursor, reply, request, unexpected};
use crate::row_stream::RowStream;

impl RowStream {
    /// Takes ownership of `cursor`. `cancel` ends the stream, and is not affected by closing it.
    pub(crate) fn remote(link: &Link, cursor: Cursor, cancel: Cancel) -> Result<RowStream> {
        let rest = Box::pin(try_unfold(link.object(cursor.id), fetch));
        Ok(RowStream::chained(rows_from_proto(cursor.first)?, rest, &cancel))
    }
}

async fn fetch(cursor: RemoteObject) -> Result<Option<(Rows, RemoteObject)>> {
    if cursor.id == 0 {
        return Ok(None);
    }
    let body = request::Body::Fetch(cursor.id);
    let mut reply = cursor.link.call(&body, None).await.map_err(|error| match error {
        CallError::NotStarted | CallError::Lost => Error::new(
            ErrorKind::Busy,
            "BUSY_READ_INTERRUPTED",
            "the process that owned the node closed it or exited while this stream was open; the \
             rows so far are correct but incomplete: run the query again",
        ),
        CallError::Unresponsive(error) | CallError::Rejected(error) => error,
    })?;
    match reply.take_body()? {
        Some(reply::Body::Rows(rows)) => Ok(Some((rows_from_proto(Some(rows))?, cursor))),
        Some(_) => Err(unexpected()),
        None => {
            cursor.release_later();
            Ok(None)
        }
    }
}
