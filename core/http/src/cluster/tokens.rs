//! Listing, issuing and revoking device tokens.

use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State;
use axum::response::Response;
use serde::Deserialize;
use serde_json::json;

use crate::error::ApiError;
use crate::flags::{Flags, PathParameter};
use crate::json::{parse, respond};
use crate::state::AppState;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TokenBody {
    rights: String,
    /// The lifetime in seconds.
    expires: Option<u64>,
    databases: Option<Vec<String>>,
}

/// `GET /api/tokens`.
pub async fn list_tokens(
    State(state): State<AppState>,
    flags: Flags,
) -> Result<Response, ApiError> {
    let tokens = state.node.tokens().await?;
    Ok(respond(&flags, &json!({ "tokens": tokens })))
}

/// `POST /api/tokens/{name}`.
pub async fn issue_token(
    State(state): State<AppState>,
    PathParameter(name): PathParameter,
    flags: Flags,
    body: Bytes,
) -> Result<Response, ApiError> {
    let TokenBody { rights, expires, databases } = parse(&body)?;
    let token = state
        .node
        .issue_token(&name, rights.parse()?, expires.map(Duration::from_secs), databases)
        .await?;
    Ok(respond(&flags, &json!({ "token": token })))
}

/// `DELETE /api/tokens/{name}`.
pub async fn revoke_token(
    State(state): State<AppState>,
    PathParameter(name): PathParameter,
) -> Result<(), ApiError> {
    Ok(state.node.revoke_token(&name).await?)
}
