//! Lists the node's databases, and finds the one that a request names.

use std::sync::atomic::Ordering::Relaxed;

use axum::extract::State;
use axum::response::Response;
use quorumlite::pages::MAIN;
use quorumlite::{Error, Node};
use serde_json::json;

use crate::error::ApiError;
use crate::flags::Flags;
use crate::json::respond;
use crate::state::AppState;

/// `GET /api/databases`. It lists those of this replica, so it also works without a leader.
pub async fn list(State(state): State<AppState>, flags: Flags) -> Result<Response, ApiError> {
    Ok(respond(&flags, &json!({ "databases": state.node.stored_databases().await? })))
}

/// The handle on the database in the flag `db`. The default is `main`, unless the node has only
/// other databases: a client that has forgotten the flag must not get an empty one.
pub async fn choose(state: &AppState, flags: &Flags) -> Result<Node, ApiError> {
    if let Some(name) = flags.get("db") {
        return Ok(Box::pin(state.node.database(name)).await?);
    }
    if !state.has_main.load(Relaxed) {
        let names = Box::pin(state.node.stored_databases()).await?;
        if names.iter().any(|name| name == MAIN) {
            state.has_main.store(true, Relaxed);
        } else if let Some(name) = names.first() {
            let message = format!(
                "this node has no database called main: add db={name} to the query string, or \
                 another name from /api/databases"
            );
            return Err(Error::config("CONFIG_DATABASE_UNKNOWN", message).into());
        }
    }
    Ok(state.node.clone())
}
