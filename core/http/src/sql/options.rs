//! [`Options`]: the flags and headers of a SQL request.

use std::time::Duration;

use axum::http::HeaderValue;
use quorumlite::{Consistency, Error, Role};

use super::output::{ErrorFormat, Format};
use super::values::Encoder;
use crate::error::ApiError;
use crate::flags::Flags;
use crate::state::AppState;

/// The node's limit of 255 bytes, less room for a statement's position.
const MAX_KEY_BYTES: usize = 240;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Endpoint {
    Execute,
    Query,
    Request,
}

pub(super) struct Options {
    pub format: Format,
    pub transaction: bool,
    /// Changes only the form of the response, since a write is never acknowledged before it is
    /// durable.
    pub queue: bool,
    pub qualify_columns: bool,
    pub raft_index: bool,
    pub level: Consistency,
    pub freshness: Option<Duration>,
    pub timeout: Option<Duration>,

    pub key: Option<String>,
}

impl Options {
    pub fn new(
        endpoint: Endpoint,
        state: &AppState,
        flags: &Flags,
        key: Option<&HeaderValue>,
    ) -> Result<Options, ApiError> {
        let timeout = flags.duration("timeout")?;
        let freshness = flags.duration("freshness")?;
        // These two are only validated, because the node retries until `timeout`.
        flags.duration("linearizable_timeout")?;
        flags.count("retries")?;
        if flags.has("freshness_strict") && !flags.has("freshness") {
            return Err(ApiError::bad_request("freshness_strict requires freshness"));
        }
        Ok(Options {
            format: Format {
                encoder: Encoder::new(flags, &state.options),
                associative: flags.has("associative"),
                is_query: endpoint == Endpoint::Query,
                timings: flags.has("timings"),
                max_rows: flags.count("max_rows")?,
                errors: match flags.get("errors") {
                    Some("v1" | "V1") => ErrorFormat::V1,
                    Some("v2" | "V2") => ErrorFormat::V2,
                    _ => ErrorFormat::Both,
                },
            },
            transaction: flags.has("transaction"),
            queue: flags.has("queue") && endpoint == Endpoint::Execute,
            qualify_columns: flags.has("qualify_columns"),
            raft_index: flags.has("raft_index"),
            level: level(state, flags.get("level").unwrap_or_default(), freshness)?,
            freshness,
            timeout: flags.duration("db_timeout")?.into_iter().chain(timeout).min(),
            key: key.map(parse_key).transpose()?,
        })
    }

    /// The idempotency key of the command that begins with the statement at `position`. No header
    /// contains a line feed, so it cannot equal the key of another request.
    pub fn key_at(&self, position: usize) -> Option<String> {
        self.key.as_ref().map(|key| format!("{key}\n{position}"))
    }
}

fn level(state: &AppState, name: &str, freshness: Option<Duration>) -> Result<Consistency, Error> {
    let level = match name.to_ascii_lowercase().as_str() {
        "auto" if state.node.status()?.role == Role::Learner => Consistency::None,
        "" | "auto" => Consistency::Acknowledged,
        name => name.parse()?,
    };
    // In rqlite the leader is never stale. This level also checks that it still has a quorum.
    if level == Consistency::None && freshness.is_some() && state.node.status()?.state == "leader" {
        return Ok(Consistency::Acknowledged);
    }
    Ok(level)
}

fn parse_key(header: &HeaderValue) -> Result<String, Error> {
    match header.to_str() {
        Ok(key) if (1..=MAX_KEY_BYTES).contains(&key.len()) => Ok(key.to_owned()),
        _ => {
            let message =
                format!("Idempotency-Key must have 1 to {MAX_KEY_BYTES} ASCII characters");
            Err(Error::invalid(message))
        }
    }
}
