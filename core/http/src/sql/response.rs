//! Sends a JSON document: with a length if it is small, and otherwise in chunks.
//!
//! The handler and then the response body own the future that produces the document. It therefore
//! advances only as fast as the client reads, and is cancelled when the client disconnects.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt};

use crate::error::ApiError;

/// Accepts all chunks of a document but the last. It is cheaper to create than a channel.
#[derive(Clone, Default)]
pub(super) struct Chunks(Arc<Mutex<Option<Vec<u8>>>>);

impl Chunks {
    /// Returns once the chunk has been taken, so that the last chunk cannot overtake it.
    pub async fn send(&self, chunk: Vec<u8>) {
        *self.slot() = Some(chunk);
        // `Producer` takes it whenever its future is pending.
        while self.slot().is_some() {
            tokio::task::yield_now().await;
        }
    }

    fn slot(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Producer {
    /// `None` once it has returned the last chunk.
    work: Option<BoxFuture<'static, Result<Vec<u8>, ApiError>>>,
    chunks: Chunks,
}

impl Producer {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Vec<u8>, ApiError>>> {
        let Some(work) = &mut self.work else { return Poll::Ready(None) };
        if let Poll::Ready(last) = work.as_mut().poll(cx) {
            self.work = None;
            return Poll::Ready(Some(last));
        }
        self.chunks.slot().take().map_or(Poll::Pending, |chunk| Poll::Ready(Some(Ok(chunk))))
    }
}

/// Responds with the chunks that `produce` sends, and the last one that it returns. It may fail
/// only before it has sent any.
pub(super) async fn streamed<F>(
    pretty: bool,
    produce: impl FnOnce(Chunks) -> F,
) -> Result<Response, ApiError>
where
    F: Future<Output = Result<Vec<u8>, ApiError>> + Send + 'static,
{
    let chunks = Chunks::default();
    let mut producer = Producer { work: Some(Box::pin(produce(chunks.clone()))), chunks };
    let first = std::future::poll_fn(|cx| producer.poll_next(cx)).await;
    let first = first.transpose()?.unwrap_or_default();
    if producer.work.is_none() {
        return Ok(complete(first, pretty));
    }
    let mut indenter = Indenter::default();
    let rest = stream::poll_fn(move |cx| producer.poll_next(cx));
    let all = stream::iter([Ok(first)]).chain(rest).map(move |chunk| match chunk {
        Ok(chunk) if pretty => Ok(indenter.indent(&chunk)),
        Ok(chunk) => Ok(chunk),
        Err(ApiError { message, .. }) => Err(io::Error::other(message)),
    });
    Ok(json_response(Body::from_stream(all)))
}

/// Responds with a whole document.
pub(super) fn complete(json: Vec<u8>, pretty: bool) -> Response {
    json_response(Body::from(if pretty { Indenter::default().indent(&json) } else { json }))
}

fn json_response(body: Body) -> Response {
    let mut response = Response::new(body);
    let json = HeaderValue::from_static("application/json; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, json);
    response
}

/// Indents compact JSON that arrives in chunks.
#[derive(Default)]
struct Indenter {
    depth: usize,
    in_string: bool,
    escaped: bool,
    /// The last byte outside a string.
    previous: u8,
}

impl Indenter {
    fn indent(&mut self, json: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(2 * json.len());
        for &byte in json {
            if self.in_string {
                self.in_string = self.escaped || byte != b'"';
                self.escaped = !self.escaped && byte == b'\\';
            } else {
                let opened = matches!(self.previous, b'[' | b'{');
                let closes = matches!(byte, b']' | b'}');
                self.depth = self.depth + usize::from(opened) - usize::from(closes);
                if opened != closes || self.previous == b',' {
                    out.push(b'\n');
                    out.resize(out.len() + 4 * self.depth, b' ');
                } else if self.previous == b':' {
                    out.push(b' ');
                }
                self.previous = byte;
                self.in_string = byte == b'"';
            }
            out.push(byte);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indentation_does_not_depend_on_chunk_boundaries() {
        let value = serde_json::json!({"a": [[], {}, [1, "\\", "\",[{:"]], "b": {"c": null}});
        let compact = value.to_string();
        let expected = format!("{value:#}").replace("  ", "    ");
        for size in 1..=compact.len() {
            let mut indenter = Indenter::default();
            let indented = compact.as_bytes().chunks(size).flat_map(|chunk| indenter.indent(chunk));
            assert_eq!(String::from_utf8(indented.collect()).unwrap(), expected);
        }
    }
}
