//! rqlite's snapshot routes. Here the database file is the only snapshot, and the log is purged by
//! size.

use axum::extract::State;
use axum::response::Response;
use serde_json::json;

use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::respond;
use crate::state::AppState;

/// `POST /snapshot`.
pub async fn snapshot(State(state): State<AppState>) -> Result<(), ApiError> {
    Ok(state.node.sync_database().await?)
}

/// `POST /reap`. There are never old snapshots to delete.
pub async fn reap(flags: Flags) -> Response {
    respond(&flags, &json!({ "snapshots_reaped": 0, "wals_checkpointed": 0 }))
}
