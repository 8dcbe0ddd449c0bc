//! Limits on the size, total memory and speed of request bodies.

use quorumlite::ErrorCode;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::ApiError;

/// Twice the limit of one statement, since a blob doubles in hexadecimal.
pub const MAX_BODY_BYTES: usize = 32 << 20;
/// Bodies up to this size need no reservation, so large requests cannot block small ones.
pub const SMALL_BODY_BYTES: usize = 64 << 10;
const BUDGET_BYTES: usize = 128 << 20;
/// How far a client may fall behind [`MIN_BYTES_PER_SECOND`].
const MAX_DELAY: Duration = Duration::from_secs(30);
const MIN_BYTES_PER_SECOND: f64 = 8192.0;

/// The memory for the buffered bodies of one server.
pub struct Budget(Arc<Semaphore>);

/// A part of the [`Budget`], which is released when dropped.
pub type Reservation = Option<OwnedSemaphorePermit>;

impl Default for Budget {
    fn default() -> Budget {
        Budget(Arc::new(Semaphore::new(BUDGET_BYTES)))
    }
}

impl Budget {
    /// Reads a whole body of at most `limit` bytes. Memory is reserved as the bytes arrive, and
    /// without waiting, because partly read bodies could otherwise deadlock.
    pub async fn read(&self, body: Body, limit: usize) -> Result<(Vec<u8>, Reservation), ApiError> {
        let too_large = || {
            let message = format!("the request body exceeds {limit} bytes: send less at once");
            ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::HttpTooLarge, message)
        };
        if body.size_hint().lower() > limit as u64 {
            return Err(too_large());
        }
        let mut reader = Reader::new(body);
        let mut bytes = Vec::new();
        let mut reservation = None;
        while let Some(chunk) = reader.read().await? {
            let length = bytes.len() + chunk.len();
            if length > limit {
                return Err(too_large());
            }
            if length > SMALL_BODY_BYTES {
                reservation = Some(self.reserve(chunk.len(), reservation)?);
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok((bytes, reservation))
    }

    fn reserve(&self, bytes: usize, held: Reservation) -> Result<OwnedSemaphorePermit, ApiError> {
        let mut permit = self.0.clone().try_acquire_many_owned(bytes as u32).map_err(|_| {
            ApiError::unavailable(
                ErrorCode::HttpOverloaded,
                "too many large requests are in progress",
            )
        })?;
        if let Some(held) = held {
            permit.merge(held);
        }
        Ok(permit)
    }
}

/// Wraps a body of any size so that it fails if the client is too slow.
pub fn with_minimum_rate(body: Body) -> Body {
    let chunks = stream::try_unfold(Reader::new(body), |mut reader| async move {
        match reader.read().await {
            Ok(chunk) => Ok(chunk.map(|chunk| (chunk, reader))),
            Err(error) => Err(io::Error::other(error.message)),
        }
    });
    Body::from_stream(chunks)
}

struct Reader {
    chunks: BodyDataStream,
    /// How long the server will still wait. Time in which it does not read is not deducted.
    allowance: Duration,
}

impl Reader {
    fn new(body: Body) -> Reader {
        Reader { chunks: body.into_data_stream(), allowance: MAX_DELAY }
    }

    async fn read(&mut self) -> Result<Option<Bytes>, ApiError> {
        if self.chunks.is_end_stream() {
            return Ok(None);
        }
        // A small body arrives with its headers, and needs no timer.
        let ready = self.chunks.next().now_or_never();
        let next = match ready {
            Some(next) => next,
            None => {
                let started = Instant::now();
                let next = tokio::time::timeout(self.allowance, self.chunks.next()).await;
                self.allowance = self.allowance.saturating_sub(started.elapsed());
                next.map_err(|_| {
                    let message = "the request body arrived too slowly";
                    ApiError::new(StatusCode::REQUEST_TIMEOUT, ErrorCode::HttpTimeout, message)
                })?
            }
        };
        let chunk = next.transpose().map_err(|error| {
            ApiError::bad_request(format!("the request body is incomplete or malformed: {error}"))
        })?;
        let earned = chunk.as_ref().map_or(0, Bytes::len) as f64 / MIN_BYTES_PER_SECOND;
        self.allowance = MAX_DELAY.min(self.allowance + Duration::from_secs_f64(earned));
        Ok(chunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A body without a declared length.
    fn chunked(chunks: usize) -> Body {
        let chunk = |_: usize| io::Result::Ok(vec![0_u8; SMALL_BODY_BYTES]);
        Body::from_stream(stream::iter((0..chunks).map(chunk)))
    }

    #[tokio::test]
    async fn a_body_without_a_length_is_limited() {
        let budget = Budget::default();
        let limit = 2 * SMALL_BODY_BYTES;
        assert_eq!(budget.read(chunked(2), limit).await.unwrap().0.len(), limit);
        assert_eq!(budget.read(chunked(3), limit).await.unwrap_err().status, 413);
    }

    #[tokio::test]
    async fn an_exhausted_budget_rejects_only_large_bodies() {
        let budget = Budget(Arc::new(Semaphore::new(2 * SMALL_BODY_BYTES)));
        let first = budget.read(chunked(3), MAX_BODY_BYTES).await.unwrap();
        assert_eq!(budget.read(chunked(2), MAX_BODY_BYTES).await.unwrap_err().status, 503);
        assert!(budget.read(chunked(1), MAX_BODY_BYTES).await.is_ok());
        drop(first);
        assert!(budget.read(chunked(3), MAX_BODY_BYTES).await.is_ok());
    }
}
