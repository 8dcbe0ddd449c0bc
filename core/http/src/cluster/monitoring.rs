//! Readiness, metrics, the console's overview and the API's description.

use std::time::SystemTime;

use axum::Extension;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use quorumlite::{Consistency, Database, Error, ErrorCode, ReadOptions};
use serde_json::{Map, Value, json};

use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::{respond, unix_ms};
use crate::security::auth::Caller;
use crate::state::AppState;

/// `GET /readyz`.
pub async fn ready(State(state): State<AppState>, flags: Flags) -> Result<&'static str, ApiError> {
    if state.shutdown.is_cancelled() {
        return Err(Error::closed().into());
    }
    let status = state.node.status()?;
    if flags.has("noleader") && status.state != "stopped" {
        return Ok("[+]node ok");
    }
    if let Some(reason) = status.not_serving {
        return Err(ApiError::unavailable(ErrorCode::NotReady, format!("[-]not ready: {reason}")));
    }
    if flags.has("sync") {
        catch_up(&state.node, &flags).await?;
        return Ok("[+]node ok\n[+]leader ok\n[+]store ok\n[+]sync ok\n[+]db ok");
    }
    Ok("[+]node ok\n[+]leader ok\n[+]store ok\n[+]db ok")
}

/// Waits, up to the flag `timeout`, until the replica has every acknowledged write. Fails without
/// a quorum, once the node's read lease has expired.
pub async fn catch_up(database: &Database, flags: &Flags) -> Result<(), ApiError> {
    let options = ReadOptions {
        consistency: Some(Consistency::Acknowledged),
        timeout: flags.duration("timeout")?,
        ..ReadOptions::default()
    };
    database.query_with("SELECT 1".into(), options).await?;
    Ok(())
}

/// `GET /metrics`.
pub async fn metrics(State(state): State<AppState>) -> Result<Response, ApiError> {
    let headers = [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    Ok((headers, state.node.metrics_text()?).into_response())
}

/// `GET /api/status`.
pub async fn overview(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    flags: Flags,
) -> Result<Response, ApiError> {
    let mut status = state.node.status()?;
    caller.redact(&mut status.feeds);
    let overview = json!({
        "time_ms": unix_ms(SystemTime::now()),
        "status": status,
        "metrics": counters(&state.node.metrics_text()?),
        "events": state.events.to_json(),
    });
    Ok(respond(&flags, &overview))
}

/// The counters in a node's Prometheus text, by name. Their only label is the node.
fn counters(text: &str) -> Map<String, Value> {
    let counter = |line: &str| -> Option<(String, Value)> {
        let (name, rest) = line.strip_prefix("quorumlite_")?.split_once('{')?;
        let value: Value = rest.rsplit_once(' ')?.1.parse().ok()?;
        let is_counter = ["_total", "_sum", "_count"].iter().any(|suffix| name.ends_with(suffix));
        is_counter.then(|| (name.to_owned(), value))
    };
    text.lines().filter_map(counter).collect()
}

/// `GET /openapi.json`.
pub async fn openapi() -> Response {
    ([(CONTENT_TYPE, "application/json")], include_str!("../openapi.json")).into_response()
}
