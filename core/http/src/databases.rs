//! Lists, creates and drops the node's databases, and finds the one that a request names.

use std::sync::atomic::Ordering::Relaxed;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use quorumlite::driver::{MAIN, names};
use quorumlite::{Database, Error, ErrorCode};
use serde_json::json;

use crate::error::ApiError;
use crate::flags::{Flags, PathParameter};
use crate::json::respond;
use crate::security::auth::Caller;
use crate::state::AppState;

/// `GET /api/databases`: those that the caller may query. It lists those of this replica, so it
/// also works without a leader.
pub async fn list(
    State(state): State<AppState>,
    Extension(caller): Extension<Caller>,
    flags: Flags,
) -> Result<Response, ApiError> {
    let mut all = state.node.stored_databases().await?;
    if let Some(patterns) = &caller.databases {
        all.retain(|name| names::matches_any(patterns, name));
    }
    Ok(respond(&flags, &json!({ "databases": all })))
}

/// `PUT /api/databases/{name}`.
pub async fn create(
    State(state): State<AppState>,
    PathParameter(name): PathParameter,
) -> Result<(), ApiError> {
    state.node.create_database(&name, None).await?;
    Ok(())
}

/// `DELETE /api/databases/{name}`.
pub async fn delete(
    State(state): State<AppState>,
    PathParameter(name): PathParameter,
) -> Result<(), ApiError> {
    Ok(state.node.drop_database(&name).await?)
}

/// The database in the flag `db`. The default is `main`, unless the node has only
/// other databases: a client that has forgotten the flag must not get an empty one.
pub async fn choose(state: &AppState, flags: &Flags) -> Result<Database, ApiError> {
    if let Some(name) = flags.get("db") {
        return Ok(state.node.database(name).await?);
    }
    if state.node.name() == MAIN && !state.has_main.load(Relaxed) {
        let names = Box::pin(state.node.stored_databases()).await?;
        if names.iter().any(|name| name == MAIN) {
            state.has_main.store(true, Relaxed);
        } else if !names.is_empty() {
            let message = "this node has no database called main: add db=NAME to the query string, \
                           with a name from /api/databases or with main to create that";
            return Err(Error::new(ErrorCode::ConfigDatabaseUnknown, message).into());
        }
    }
    Ok(state.node.clone().into())
}
