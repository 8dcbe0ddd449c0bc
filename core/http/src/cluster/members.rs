//! Changes of leadership and membership. A follower forwards them to the leader.

use axum::body::Bytes;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use quorumlite::{Error, ErrorCode, Member, Role};
use serde::Deserialize;

use crate::error::{ApiError, MemberError};
use crate::flags::{Flags, PathParameter};
use crate::json::parse;
use crate::redirect;
use crate::state::AppState;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Target {
    #[serde(default)]
    id: String,
}

/// `POST /leader`. It always waits until the new leader is elected.
pub async fn transfer(
    State(state): State<AppState>,
    flags: Flags,
    body: Bytes,
) -> Result<Response, MemberError> {
    if let Some(redirect) = redirect::to_leader(&state, &flags)? {
        return Ok(redirect);
    }
    let Target { mut id } = parse(&body)?;
    let timeout = flags.duration("timeout")?;
    if id.is_empty() {
        let leader = state.node.wait_for_leader(timeout).await?;
        id = successor(state.node.members().await?, &leader)?;
    }
    state.node.transfer_leadership(&id, timeout).await?;
    Ok(().into_response())
}

/// The most up-to-date voter other than the leader.
fn successor(members: Vec<Member>, leader: &str) -> Result<String, Error> {
    members
        .into_iter()
        .filter(|m| m.node_id != leader && m.role == Role::Voter && m.reachable == Some(true))
        .max_by_key(|member| member.applied_index)
        .map(|member| member.node_id)
        .ok_or_else(|| Error::new(ErrorCode::ConfigQuorum, "no other voter is reachable"))
}

/// `DELETE /remove`. As in rqlite, it succeeds for a node that is not a member, so it can be
/// resent.
pub async fn remove(
    State(state): State<AppState>,
    flags: Flags,
    body: Bytes,
) -> Result<Response, MemberError> {
    if let Some(redirect) = redirect::to_leader(&state, &flags)? {
        return Ok(redirect);
    }
    let id = member_in(&body)?;
    match state.node.remove_member(&id, flags.has("force"), flags.duration("timeout")?).await {
        Err(error) if error.code() != ErrorCode::ConfigMember => Err(error.into()),
        _ => Ok(().into_response()),
    }
}

/// `POST /promote` and `POST /demote`.
pub async fn set_vote<const VOTES: bool>(
    State(state): State<AppState>,
    flags: Flags,
    body: Bytes,
) -> Result<Response, MemberError> {
    if let Some(redirect) = redirect::to_leader(&state, &flags)? {
        return Ok(redirect);
    }
    let id = member_in(&body)?;
    let timeout = flags.duration("timeout")?;
    if VOTES {
        state.node.promote(&id, timeout).await?;
    } else {
        state.node.demote(&id, flags.has("force"), timeout).await?;
    }
    Ok(().into_response())
}

fn member_in(body: &[u8]) -> Result<String, ApiError> {
    let Target { id } = parse(body)?;
    if id.is_empty() {
        return Err(ApiError::bad_request(r#"the body must name a member: {"id": "..."}"#));
    }
    Ok(id)
}

/// `POST /api/members/{id}/promote`.
pub async fn promote(
    State(state): State<AppState>,
    PathParameter(id): PathParameter,
    flags: Flags,
) -> Result<(), ApiError> {
    Ok(state.node.promote(&id, flags.duration("timeout")?).await?)
}

/// `POST /api/members/{id}/demote`.
pub async fn demote(
    State(state): State<AppState>,
    PathParameter(id): PathParameter,
    flags: Flags,
) -> Result<(), ApiError> {
    Ok(state.node.demote(&id, flags.has("force"), flags.duration("timeout")?).await?)
}
