//! Small JSON bodies of requests and responses.

use std::time::{SystemTime, UNIX_EPOCH};

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::ApiError;
use crate::flags::Flags;

/// Parsed values take many times the memory of their text.
const MAX_BYTES: usize = 1 << 20;

/// Parses a request body of any content type. An empty body counts as `{}`.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    if body.len() > MAX_BYTES {
        return Err(ApiError::bad_request("the body of this route may have at most 1 MiB"));
    }
    let body: &[u8] = if body.is_empty() { b"{}" } else { body };
    serde_json::from_slice(body).map_err(|e| ApiError::bad_request(format!("invalid body: {e}")))
}

/// A 200 response, indented if the request has the flag `pretty`.
pub fn respond(flags: &Flags, value: &Value) -> Response {
    let body = if flags.has("pretty") { format!("{value:#}") } else { value.to_string() };
    ([(CONTENT_TYPE, "application/json; charset=utf-8")], body).into_response()
}

/// Milliseconds since 1970.
pub fn unix_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
