//! The response of an event stream, and the encoding of its events.

use std::convert::Infallible;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::{self, BoxStream, StreamExt};
use quorumlite::{Error, Value};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::error::ApiError;
use crate::sql::values::{Conversion, Encoder};

/// A comment at this interval keeps proxies from closing an idle stream, and detects lost clients.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Sends `events` as the client reads them, until they end or `shutdown` is cancelled.
pub(super) fn respond(events: BoxStream<'static, Event>, shutdown: CancellationToken) -> Response {
    let events = stream::unfold(events, |mut events| async move {
        let event = match tokio::time::timeout(KEEP_ALIVE, events.next()).await {
            Ok(event) => event?,
            Err(_) => Event::default().comment("keep-alive"),
        };
        Some((Ok::<_, Infallible>(event), events))
    });
    // Without the header, nginx delays events until its buffer is full.
    let headers = [("x-accel-buffering", "no")];
    (headers, Sse::new(events.take_until(shutdown.cancelled_owned()))).into_response()
}

pub(super) fn last_event_id(headers: &HeaderMap) -> Result<Option<&str>, ApiError> {
    let id = headers.get("last-event-id").filter(|id| !id.is_empty()).map(|id| id.to_str());
    id.transpose().map_err(|_| ApiError::bad_request("Last-Event-ID is not ASCII"))
}

/// It is not named `error`, because browsers use that name for a lost connection.
pub(super) fn failure(error: &Error) -> Event {
    let data = json!({ "error": error.message(), "code": error.code().as_str() });
    Event::default().event("failure").data(data.to_string())
}

/// Calls `encode` on a blocking thread: rows can be large, and other requests must not wait.
pub(super) async fn offload<T: Send + 'static>(
    encode: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(encode).await.map_err(|error| Error::closed().with_source(error))
}

/// Appends the nonempty `object` without its closing brace, so that the caller can add members.
/// SQLite's values cannot be part of it, because `serde_json` cannot represent infinity.
pub(super) fn begin_object(out: &mut Vec<u8>, object: &serde_json::Value) {
    out.extend_from_slice(object.to_string().as_bytes());
    out.pop();
}

pub(super) fn write_array<T>(out: &mut Vec<u8>, items: &[T], write: impl Fn(&mut Vec<u8>, &T)) {
    out.push(b'[');
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            out.push(b',');
        }
        write(out, item);
    }
    out.push(b']');
}

pub(super) fn write_row(out: &mut Vec<u8>, row: &[Value], encoder: Encoder) {
    write_array(out, row, |out, value| encoder.write(out, value, Conversion::None));
}
