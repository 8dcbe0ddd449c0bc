//! Finds a member that a dial-out replica can follow.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_transport::local_network::is_local_network;
use quorumlite_transport::{CallError, Link};

use crate::codec;
use crate::proto::{FollowRequest, FollowResponse, Method};
use crate::replica::Replica;
use crate::replica::uplink::{Connection, Uplink, offline};

/// The next address is tried in parallel if an attempt has not ended after this long.
const STAGGER: Duration = Duration::from_secs(1);
/// How long a member may take to answer a poll that does not wait.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);

/// Whether a member has refused this replica for a reason that retrying does not remove.
pub(super) fn is_refusal(error: &Error) -> bool {
    error.kind() == ErrorKind::Forbidden || error.code() == ErrorCode::CorruptionHistory
}

/// Connects to the first member that has a leader, among `join` and then the last known members.
/// The first `skip` addresses are tried last.
///
/// # Errors
/// `NO_LEADER` if a member answered without one; otherwise a refusal, or `OFFLINE`.
pub(super) async fn dial(
    replica: &Replica,
    uplink: &Uplink,
    join: &[String],
    skip: usize,
    label: Option<&str>,
) -> Result<(Connection, FollowResponse)> {
    let mut addresses = candidates(replica, join).await;
    addresses.rotate_left(skip % addresses.len());
    let mut attempts = FuturesUnordered::new();
    let mut errors = Vec::new();
    while !addresses.is_empty() || !attempts.is_empty() {
        if let Some((address, is_configured)) = addresses.pop_front() {
            attempts.push(async move {
                (attempt(replica, uplink, &address, label).await, is_configured)
            });
        }
        tokio::select! {
            biased;
            Some((result, is_configured)) = attempts.next() => match result {
                Ok(found) => return Ok(found),
                Err(error) => errors.push(rank(error, is_configured)),
            },
            () = env::sleep(STAGGER), if !addresses.is_empty() => {}
        }
    }
    let error = errors.into_iter().min_by_key(|(rank, _)| *rank);
    Err(error.map_or_else(|| offline("no member's address is known"), |(_, error)| error))
}

/// Orders the errors of one round, the most informative first.
fn rank(error: Error, is_configured: bool) -> (u8, Error) {
    match error.code() {
        ErrorCode::NoLeader => (0, error),
        ErrorCode::ForbiddenVersion | ErrorCode::CorruptionHistory => (1, error),
        // Anything may answer at an address that was discovered, or that a member once had.
        _ if is_configured && is_refusal(&error) => (1, error),
        ErrorCode::PeerUnreachable => (3, offline(error.message())),
        _ => (2, offline(error.message())),
    }
}

/// Each address once, and whether the application has named it. Never empty.
async fn candidates(replica: &Replica, join: &[String]) -> VecDeque<(String, bool)> {
    let mut lookups = Vec::new();
    for seed in join {
        lookups.push(replica.identity.resolve_seed(seed.clone()));
    }
    let resolved = join_all(lookups).await;
    let mut all = VecDeque::new();
    for (name, nodes) in join.iter().zip(resolved) {
        all.extend(nodes.into_iter().map(|node| (node, !is_local_network(name))));
    }
    for member in replica.consensus.membership.members() {
        if all.iter().all(|(known, _)| *known != member.info.address) {
            all.push_back((member.info.address, false));
        }
    }
    all
}

async fn attempt(
    replica: &Replica,
    uplink: &Uplink,
    address: &str,
    label: Option<&str>,
) -> Result<(Connection, FollowResponse)> {
    let link = replica.client.link(address).await?;
    let sent = env::now();
    let request = replica.consensus.follow_request(replica.token_patterns().as_deref());
    let request = FollowRequest { label: label.map(str::to_owned), ..request };
    let response = poll(replica, &link, &request).await?;
    match link.peer.cluster_id {
        Some(cluster) if response.term != 0 => replica.identity.adopt(cluster)?,
        _ => return Err(leaderless(&link)),
    }
    Ok((Connection::new(link, env::since(sent), uplink), response))
}

/// Sends a poll, and records how fresh its answer is.
pub(super) async fn poll(
    replica: &Replica,
    link: &Link,
    request: &FollowRequest,
) -> Result<FollowResponse> {
    // A large entry may take any time to arrive. The transport closes a silent connection.
    let timeout = if request.wait_ms == 0 { ANSWER_TIMEOUT } else { env::FOREVER };
    let sent = env::now();
    let answer = link.call(Method::Follow as u32, codec::encode(request), timeout).await;
    let response: FollowResponse =
        codec::decode(answer.map_err(CallError::into_error)?, "a poll response")?;
    // The member answered no earlier than this, however long the answer was in transit.
    let answered = sent + Duration::from_micros(response.held_us).min(env::since(sent));
    let age = response.staleness_us.map(Duration::from_micros);
    if let Some(current) = age.and_then(|age| answered.checked_sub(age)) {
        replica.consensus.reads.note_committed(response.applied_index, current);
    }
    Ok(response)
}

pub(super) fn leaderless(link: &Link) -> Error {
    let message = format!(
        "member {:?} has no leader now: a majority of the voters must be running and reach each \
         other; retry later",
        link.peer.node_id
    );
    Error::new(ErrorCode::NoLeader, message)
}
