//! The status and the members in rqlite's format, from which its clients discover the cluster.

use quorumlite::ErrorCode;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use quorumlite::{Member, Role, Status};
use serde_json::{Value, json};

use crate::error::{ApiError, MemberError};
use crate::flags::Flags;
use crate::json::respond;
use crate::state::AppState;

const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// `GET /status`.
pub async fn status(State(state): State<AppState>, flags: Flags) -> Result<Response, ApiError> {
    let status = state.node.status()?;
    let leader = find_leader(&status);
    let nodes = status.members.iter().map(|member| {
        let suffrage = if member.role == Role::Voter { "voter" } else { "nonvoter" };
        json!({ "id": member.node_id, "addr": member.address, "suffrage": suffrage })
    });
    let raft_state = match status.state {
        "leader" => "Leader",
        "candidate" => "Candidate",
        "stopped" => "Shutdown",
        _ => "Follower",
    };
    let raft = json!({
        "state": raft_state,
        "voter": status.role == Role::Voter,
        "term": status.term,
        "last_log_index": status.last_log_index,
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "last_snapshot_index": status.durable_index,
        "log_size": status.log_bytes,
    });
    let store = json!({
        "node_id": status.node_id,
        "addr": status.address.as_deref().unwrap_or_default(),
        "ready": status.not_serving.is_none(),
        "leader": {
            "node_id": leader.map_or("", |leader| leader.node_id.as_str()),
            "addr": leader.map_or("", |leader| leader.address.as_str()),
        },
        "nodes": nodes.collect::<Value>(),
        "fsm_index": status.applied_index,
        "db_applied_index": status.applied_index,
        "raft": raft,
        "sqlite3": { "version": status.sqlite_version },
    });
    let all = json!({
        "build": { "version": status.version },
        "node": { "uptime": format!("{:?}", state.started.elapsed().unwrap_or_default()) },
        "store": store,
    });
    let key = flags.get("key").unwrap_or_default();
    let part = key.split_terminator('.').try_fold(&all, |value, name| value.get(name));
    Ok(respond(&flags, part.unwrap_or(&json!({}))))
}

/// `GET /nodes`.
pub async fn nodes(State(state): State<AppState>, flags: Flags) -> Result<Response, ApiError> {
    let status = polled_status(&state, &flags).await?;
    let members = status.members.iter().filter(|m| m.role == Role::Voter || flags.has("nonvoters"));
    let nodes = match flags.get("ver") {
        Some("2") => json!({ "nodes": members.map(|m| describe(m, &status)).collect::<Value>() }),
        _ => members.map(|m| (m.node_id.clone(), describe(m, &status))).collect(),
    };
    Ok(respond(&flags, &nodes))
}

/// `GET /leader`.
pub async fn leader(State(state): State<AppState>, flags: Flags) -> Result<Response, MemberError> {
    let status = polled_status(&state, &flags).await?;
    let leader = find_leader(&status)
        .ok_or_else(|| ApiError::unavailable(ErrorCode::NoLeader, "leader not found"))?;
    Ok(respond(&flags, &describe(leader, &status)))
}

/// The status after a poll of the members. After the flag `timeout`, the previous poll counts.
async fn polled_status(state: &AppState, flags: &Flags) -> Result<Status, ApiError> {
    let timeout = flags.duration("timeout")?.unwrap_or(POLL_TIMEOUT);
    let polled = tokio::time::timeout(timeout, state.node.members()).await;
    let mut status = state.node.status()?;
    if let Ok(members) = polled {
        status.members = members?;
    }
    Ok(status)
}

fn find_leader(status: &Status) -> Option<&Member> {
    status.members.iter().find(|member| Some(&member.node_id) == status.leader_id.as_ref())
}

fn describe(member: &Member, status: &Status) -> Value {
    let is_leader = Some(&member.node_id) == status.leader_id.as_ref();
    let round_trip = Duration::from_micros(member.round_trip_us.unwrap_or(0));
    let mut node = json!({
        "id": member.node_id,
        "addr": member.address,
        "version": member.version.as_deref().unwrap_or_default(),
        "voter": member.role == Role::Voter,
        "reachable": member.reachable == Some(true),
        "leader": is_leader,
        "time": round_trip.as_secs_f64(),
        // Go can parse Rust's notation.
        "time_s": format!("{round_trip:?}"),
    });
    // Clients need a URL for the leader. If it serves no HTTP, this node forwards to it.
    let fallback = status.http_url.as_deref().filter(|_| is_leader);
    if let Some(url) = member.http_url.as_deref().or(fallback) {
        node["api_addr"] = url.into();
    }
    if member.reachable == Some(false) {
        node["error"] = "the node does not respond".into();
    }
    node
}
