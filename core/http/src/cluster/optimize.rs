//! `POST /db/optimize`: updates the statistics of the query planner.

use axum::extract::State;
use axum::response::Response;
use quorumlite::{Result, Session, SessionOptions};
use serde_json::json;

use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::respond;
use crate::state::AppState;
use crate::{databases, redirect};

/// rqlite's default for the rows that are examined in each index.
const DEFAULT_LIMIT: usize = 1000;

pub async fn optimize(State(state): State<AppState>, flags: Flags) -> Result<Response, ApiError> {
    let limit = i32::try_from(flags.count("limit")?.unwrap_or(DEFAULT_LIMIT))
        .map_err(|_| ApiError::bad_request(format!("limit must be at most {}", i32::MAX)))?;
    let options =
        SessionOptions { timeout: flags.duration("timeout")?, ..SessionOptions::default() };
    if let Some(redirect) = redirect::to_leader(&state, &flags)? {
        return Ok(redirect);
    }
    let session = databases::choose(&state, &flags).await?.session(options)?;
    let tables = analyze(&session, limit).await;
    session.close().await;
    Ok(respond(&flags, &json!({ "tables_optimized": tables? })))
}

/// Analyzes the tables whose statistics are missing or out of date, and returns their number.
async fn analyze(session: &Session, limit: i32) -> Result<usize> {
    session.execute(format!("PRAGMA analysis_limit = {limit}"), ()).await?;
    session.execute("BEGIN IMMEDIATE", ()).await?;
    // The masks include tables that the session has not queried. The lowest bit only lists them
    // (<https://www.sqlite.org/pragma.html#pragma_optimize>).
    let tables = session.execute("PRAGMA optimize = 0x10003", ()).await?.take_rows().len();
    session.execute("PRAGMA optimize = 0x10002", ()).await?;
    session.execute("COMMIT", ()).await?;
    Ok(tables)
}
