//! Redirects from a follower to the leader.

use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, LOCATION};
use axum::response::{IntoResponse, Response};

use crate::error::ApiError;
use crate::flags::Flags;
use crate::state::AppState;

/// A 301 response if the request has the flag `redirect` and another node leads.
///
/// With `None` the caller serves the request. That includes the cases that there is no leader yet
/// and that the leader has no known URL, since the node can wait and forward.
pub fn to_leader(state: &AppState, flags: &Flags) -> Result<Option<Response>, ApiError> {
    if !flags.has("redirect") {
        return Ok(None);
    }
    let status = state.node.status()?;
    let other_leader = status.leader_id.as_ref().filter(|id| **id != status.node_id);
    let leader = status.members.iter().find(|member| Some(&member.node_id) == other_leader);
    Ok(leader.and_then(|leader| leader.http_url.as_deref()).map(|url| {
        let location = format!("{}{}", url.trim_end_matches('/'), flags.path_and_query());
        // Caches keep a 301 response indefinitely by default.
        let headers = [(LOCATION, location.as_str()), (CACHE_CONTROL, "no-store")];
        (StatusCode::MOVED_PERMANENTLY, headers).into_response()
    }))
}
