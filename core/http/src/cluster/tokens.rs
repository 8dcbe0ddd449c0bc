//! Listing, issuing, updating and revoking device tokens.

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
    read_only: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UpdateBody {
    rights: Option<String>,
    databases: Option<Vec<String>>,
    read_only: Option<Vec<String>>,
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
    let TokenBody { rights, expires, databases, read_only } = parse(&body)?;
    let expires = expires.map(Duration::from_secs);
    let token =
        state.node.issue_token_with(&name, rights.parse()?, expires, databases, read_only).await?;
    Ok(respond(&flags, &json!({ "token": token })))
}

/// `PATCH /api/tokens/{name}`.
pub async fn update_token(
    State(state): State<AppState>,
    PathParameter(name): PathParameter,
    body: Bytes,
) -> Result<(), ApiError> {
    let UpdateBody { rights, databases, read_only } = parse(&body)?;
    let rights = rights.as_deref().map(str::parse).transpose()?;
    Ok(state.node.update_token(&name, rights, databases, read_only).await?)
}

/// `DELETE /api/tokens/{name}`.
pub async fn revoke_token(
    State(state): State<AppState>,
    PathParameter(name): PathParameter,
) -> Result<(), ApiError> {
    Ok(state.node.revoke_token(&name).await?)
}
