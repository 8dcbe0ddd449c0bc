//! One connection, from the TLS handshake until it closes.
//!
//! pyrqlite puts whole statements in the URL, but hyper rejects a URI of 64 KiB or more. It does so
//! after parsing the request's head, which stays at the start of its read buffer. This module then
//! removes the query string and passes the buffer to a new hyper connection on the same socket.
//! Only hyper ever decides where a request begins and ends.

use std::cell::Cell;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::Request;
use axum::http::header::CONNECTION;
use axum::response::IntoResponse;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorumlite::http::Stream;
use rustls::ServerConfig;
use tokio::io::AsyncWriteExt;
use tokio_rustls::TlsAcceptor;

use super::activity::Activity;
use super::pipeline::Pipeline;
use super::socket::{Socket, Transport};
use crate::error::ApiError;
use crate::flags::LongQuery;

/// Limits the request line with the headers, and hyper's read and write buffers.
const MAX_HEAD_BYTES: usize = 256 << 10;
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
const URI_TOO_LONG: &[u8] =
    b"HTTP/1.1 414 URI Too Long\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

pub async fn serve(
    stream: Stream,
    tls: Option<Arc<ServerConfig>>,
    pipeline: Arc<Pipeline>,
    activity: Arc<Activity>,
) {
    let shutdown = &pipeline.admission.state.shutdown;
    let refusal = pipeline.admission.check_connection(&stream).err();
    let transport: Box<dyn Transport> = match tls.map(TlsAcceptor::from) {
        None => Box::new(stream),
        Some(tls) => match shutdown.run_until_cancelled(Box::pin(tls.accept(stream))).await {
            Some(Ok(stream)) => Box::new(stream),
            Some(Err(error)) => {
                tracing::debug!("an HTTPS handshake failed: {error}");
                return;
            }
            None => return,
        },
    };
    let mut socket = Socket { transport, activity, unread: Bytes::new(), uri_too_long: false };
    let mut long_query = None;
    loop {
        socket = serve_requests(socket, pipeline.clone(), long_query, refusal.clone()).await;
        if !std::mem::take(&mut socket.uri_too_long) {
            break;
        }
        long_query = remove_query(&mut socket.unread);
        if long_query.is_none() {
            let _ = socket.transport.write_all(URI_TOO_LONG).await;
            break;
        }
    }
    // Closing with unread input resets the connection, and the client could lose the response.
    let linger = async {
        socket.transport.shutdown().await?;
        tokio::io::copy(&mut socket.transport, &mut tokio::io::sink()).await
    };
    let _ = shutdown.run_until_cancelled(tokio::time::timeout(LINGER_TIMEOUT, linger)).await;
}

/// Runs hyper until it stops, and returns the socket with the input that hyper has not consumed.
/// `long_query` belongs to the first request. A `refusal` answers that, and ends the connection.
async fn serve_requests(
    socket: Socket,
    pipeline: Arc<Pipeline>,
    long_query: Option<LongQuery>,
    refusal: Option<ApiError>,
) -> Socket {
    // Polling the server's own token would take a lock that all connections share.
    let shutdown = pipeline.admission.state.shutdown.child_token();
    let activity = socket.activity.clone();
    let long_query = Cell::new(long_query);
    let service = service_fn(move |mut request: Request<Incoming>| {
        activity.on_request();
        if let Some(query) = long_query.take() {
            request.extensions_mut().insert(query);
        }
        let pipeline = pipeline.clone();
        let activity = activity.clone();
        let refusal = refusal.clone();
        async move {
            let response = match refusal {
                Some(refusal) => ([(CONNECTION, "close")], refusal).into_response(),
                None => pipeline.respond(request.map(Body::new), activity.clone()).await,
            };
            Ok::<_, Infallible>(response.map(|body| ResponseBody { body, activity }))
        }
    });
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        // Most responses are small, and cheaper to copy than to send in pieces.
        .writev(false)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_header_size(MAX_HEAD_BYTES)
        // As Go writes them, for clients that compare header names exactly.
        .title_case_headers(true)
        .serve_connection(TokioIo::new(socket), service);
    if shutdown.run_until_cancelled(&mut connection).await.is_none() {
        Pin::new(&mut connection).graceful_shutdown();
        let _ = (&mut connection).await;
    }
    let parts = connection.into_parts();
    let mut socket = parts.io.into_inner();
    socket.unread = [&parts.read_buf[..], &socket.unread[..]].concat().into();
    socket
}

/// Removes the query string from the valid request line at the start of `input`.
fn remove_query(input: &mut Bytes) -> Option<LongQuery> {
    let mut fields = input.splitn(3, |byte| *byte == b' ');
    let method = fields.next()?;
    let target = fields.next()?;
    let rest = fields.next()?;
    let (path, query) = std::str::from_utf8(target).ok()?.split_once('?')?;
    let query = LongQuery(query.into());
    let shortened = [method, path.as_bytes(), rest].join(&b' ');
    *input = Bytes::from(shortened);
    Some(query)
}

/// Reports when hyper has taken the whole response.
struct ResponseBody {
    body: Body,
    activity: Arc<Activity>,
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.activity.on_response_end();
    }
}
