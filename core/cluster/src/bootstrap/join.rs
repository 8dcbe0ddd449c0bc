//! The requesting side of a join, which also changes a member's address or role.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, select_all};
use futures_util::{FutureExt, Stream, StreamExt};
use quorumlite_base::address::split_address;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::role::Role;
use quorumlite_base::voter_policy::VoterPolicy;
use quorumlite_transport::local_network::is_local_network;
use quorumlite_transport::{CallError, Lane, Local, Peer, machines, nodes_of};

use crate::ClusterCore;
use crate::consensus::codec;
use crate::proto::{self, Method};
use crate::routing::leader::remaining_ms;

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// The timeout of one handshake.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// The membership entry that this node requests.
#[derive(Debug, Clone)]
pub struct JoinOptions {
    pub address: String,
    pub role: Role,
    pub(crate) failure_domain: String,
    /// Addresses to ask, besides those of the members that this node knows.
    pub join: Vec<String>,
    /// The voter policy, if this node creates the cluster.
    pub voter_policy: Option<VoterPolicy>,
}

impl ClusterCore {
    /// Whether this node has fully joined with the requested address and role. A later promotion or
    /// demotion is ignored.
    pub(crate) fn is_member_as(&self, wanted: &JoinOptions) -> bool {
        self.consensus.members().iter().any(|m| {
            m.node_id == self.consensus.node_id()
                && m.info.address == wanted.address
                && m.info.opened_as == wanted.role
                && !m.info.joining
        })
    }

    /// Whether the membership has the requested failure domain.
    pub(super) fn has_failure_domain(&self, wanted: &JoinOptions) -> bool {
        self.consensus
            .members()
            .iter()
            .any(|m| m.node_id == self.node_id() && m.info.failure_domain == wanted.failure_domain)
    }

    /// Updates the failure domain. A failure is only logged.
    pub(super) async fn update_failure_domain(&self, wanted: &JoinOptions, deadline: Instant) {
        if !self.has_failure_domain(wanted)
            && let Err(error) = self.join(wanted, deadline).await
        {
            tracing::warn!(%error, "the failure domain of this node is not changed yet");
        }
    }

    /// Tries all known addresses until the leader has executed the join and this node has applied
    /// it.
    ///
    /// # Errors
    /// `Forbidden` if a configured peer, or every known one, rejects this node permanently (wrong
    /// secret or cluster). `Config` if the request is rejected or there is no address
    /// (`CONFIG_JOIN`). `Unavailable` (`JOIN_FAILED`) at the deadline.
    pub async fn join(&self, wanted: &JoinOptions, deadline: Instant) -> Result<()> {
        tokio::select! {
            joined = self.join_any(wanted, deadline) => joined,
            never = self.announce_address(wanted) => match never {},
        }
    }

    /// Keeps announcing this member's address. After a move, the others may need it to elect the
    /// leader that will record it.
    pub(super) async fn announce_address(&self, wanted: &JoinOptions) -> Infallible {
        while !self.consensus.is_fresh() {
            let others = self.candidates(wanted);
            self.handshake_all(others).await;
            env::sleep(MAX_BACKOFF).await;
        }
        std::future::pending().await
    }

    async fn join_any(&self, wanted: &JoinOptions, deadline: Instant) -> Result<()> {
        if self.candidates(wanted).is_empty() {
            return Err(Error::config(
                "CONFIG_JOIN",
                format!(
                    "join={:?} names only this node itself: name the address of a member, or, to \
                     start a new cluster, leave join out",
                    wanted.join
                ),
            ));
        }
        let mut pause = MIN_BACKOFF;
        let mut last: Option<Error> = None;
        loop {
            // Handshakes run concurrently, so an unresponsive peer delays no other.
            let mut handshakes = self.handshake_stream(self.candidates(wanted), deadline);
            let mut refusal = None;
            // A refusal from an address that was not configured, and whether a retry can succeed.
            let (mut refused_elsewhere, mut is_open) = (None, false);
            while let Some((address, hello)) = handshakes.next().await {
                // Another cluster may now use a member's old address.
                let decides = hello.is_ok() || !self.is_only_remembered(&address, wanted);
                let joined = match hello {
                    Ok(peer) => self.join_via(&address, peer, wanted, deadline).await,
                    Err(e) => Err(e),
                };
                match joined {
                    Ok(index) => return self.wait_caught_up(index, deadline).await,
                    // A member that is updated before the others waits for them.
                    Err(e) if e.code() == "FORBIDDEN_VERSION" && !self.consensus.is_fresh() => {
                        (last, is_open) = (Some(e.context(address)), true);
                    }
                    Err(e)
                        if matches!(e.kind(), ErrorKind::Forbidden | ErrorKind::Config)
                            || matches!(e.code(), "CORRUPTION_HISTORY" | "CORRUPTION_LOG") =>
                    {
                        // Another one may belong to the right cluster.
                        let e = e.context(format!("cannot join through {address}"));
                        let refused = if decides { &mut refusal } else { &mut refused_elsewhere };
                        refused.get_or_insert(e);
                    }
                    Err(e) => {
                        tracing::debug!(address, error = %e, "not joined yet");
                        (last, is_open) = (Some(e.context(address)), true);
                    }
                }
                if let Some(e) = self.stopped() {
                    return Err(e);
                }
            }
            drop(handshakes);
            if let Some(refusal) = refusal.or(refused_elsewhere.filter(|_| !is_open)) {
                return Err(refusal);
            }
            if env::now() + pause >= deadline {
                let last = last.map_or_else(String::new, |e| format!(" (last: {e})"));
                return Err(Error::new(
                    ErrorKind::Unavailable,
                    "JOIN_FAILED",
                    format!(
                        "could not join through {} in time{last}; is a member running there? The \
                         first node of a cluster is opened with listen and without join",
                        self.candidates(wanted).join(", ")
                    ),
                ));
            }
            env::sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    /// Refuses to run as a single-node cluster if a node in `join` belongs to another cluster,
    /// because the writes would silently go to the wrong one. Unreachable addresses are ignored.
    ///
    /// # Errors
    /// `Forbidden` (`FORBIDDEN_CLUSTER`).
    pub(crate) async fn refuse_other_clusters(
        &self,
        wanted: &JoinOptions,
        deadline: Instant,
    ) -> Result<()> {
        for (address, hello) in self.handshakes(self.candidates(wanted), deadline).await {
            match hello {
                Err(e) if e.code() == "FORBIDDEN_CLUSTER" => {
                    return Err(e.context(format!("cannot join through {address}")));
                }
                Err(e) => {
                    tracing::debug!(address, error = %e, "an address in join is not a member")
                }
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// # Errors
    /// `Forbidden` if so many voters reject this member permanently (for a wrong secret, for
    /// example) that the rest are not a majority.
    pub(crate) async fn check_not_rejected(&self, deadline: Instant) -> Result<()> {
        let members = self.consensus.members();
        let voters = members.iter().filter(|m| m.role == Role::Voter).count();
        let others = members.into_iter().filter(|m| m.node_id != self.consensus.node_id());
        let left = deadline.saturating_duration_since(env::now()).min(HELLO_TIMEOUT);
        let asked = others.filter(|m| m.role == Role::Voter).map(|m| async move {
            let address = self.consensus.address_of(&m);
            let hello = self.client.hello_to(&address, Some(&m.node_id), left).await;
            (address, hello.map_err(CallError::into_error))
        });
        let mut refusals: Vec<_> = join_all(asked)
            .await
            .into_iter()
            .filter_map(|(address, hello)| Some((address, hello.err()?)))
            .filter(|(_, e)| e.kind() == ErrorKind::Forbidden && e.code() != "FORBIDDEN_VERSION")
            .collect();
        // A member with a new cluster ID was recovered without this node.
        let recovered = refusals.iter().position(|(_, e)| e.code() == "FORBIDDEN_CLUSTER");
        if let Some(recovered) = recovered {
            let (address, e) = refusals.swap_remove(recovered);
            return Err(e.context(format!(
                "the member at {address} has left this cluster: was it made the start of a new one \
                 (recover_lost_quorum)? Then remove this node's data directory and join the new one"
            )));
        }
        if voters - refusals.len() > voters / 2 {
            return Ok(());
        }
        match refusals.pop() {
            Some((address, e)) => {
                Err(e.context(format!("cannot take part in the cluster with {address}")))
            }
            None => Ok(()),
        }
    }

    /// Performs a handshake with all addresses concurrently.
    pub async fn handshake_all(&self, addresses: Vec<String>) -> Vec<(String, Result<Peer>)> {
        self.handshakes(addresses, env::now() + HELLO_TIMEOUT).await
    }

    async fn handshakes(
        &self,
        addresses: Vec<String>,
        deadline: Instant,
    ) -> Vec<(String, Result<Peer>)> {
        // Resolve concurrently, so that a slow lookup delays no other.
        let asked = addresses.into_iter().map(|address| async {
            let anybody = is_local_network(&address);
            let nodes = nodes_of(address).await.into_iter();
            join_all(nodes.map(|node| self.handshake(node, anybody, deadline))).await
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Performs a handshake with each machine behind these addresses, and yields results as they
    /// arrive.
    fn handshake_stream(
        &self,
        addresses: Vec<String>,
        deadline: Instant,
    ) -> impl Stream<Item = (String, Result<Peer>)> + Unpin {
        let asked = addresses.into_iter().map(|address| {
            let anybody = is_local_network(&address);
            let found = async move {
                let all = async {
                    let nodes = nodes_of(address.clone()).await;
                    join_all(nodes.iter().map(|node| machines(node))).await.concat()
                };
                let found = env::timeout(HELLO_TIMEOUT, all).await;
                let found = found.unwrap_or_else(|_| vec![address]);
                let hello = |a| Box::pin(self.handshake(a, anybody, deadline));
                let asked = found.into_iter().map(hello);
                asked.collect::<FuturesUnordered<_>>()
            };
            Box::pin(found.flatten_stream())
        });
        select_all(asked)
    }

    /// `anybody`: the address came from local network discovery, so it may belong to an unrelated
    /// cluster.
    async fn handshake(
        &self,
        address: String,
        anybody: bool,
        deadline: Instant,
    ) -> (String, Result<Peer>) {
        let left = deadline.saturating_duration_since(env::now());
        let hello = self.client.hello(&address, left.min(HELLO_TIMEOUT)).await;
        let hello = hello.map_err(CallError::into_error).map_err(|e| match e.kind() {
            ErrorKind::Forbidden if anybody && e.code() != "FORBIDDEN_VERSION" => Error::new(
                ErrorKind::Unavailable,
                "PEER_OTHER_NODE",
                format!(
                    "the node announced there does not belong to this cluster: {}",
                    e.message()
                ),
            ),
            _ => e,
        });
        (address, hello)
    }

    /// Whether `address` comes only from the stored membership and not from `join`.
    fn is_only_remembered(&self, address: &str, wanted: &JoinOptions) -> bool {
        let named = address.split('@').next().unwrap_or(address);
        let is_configured = wanted.join.iter().any(|seed| seed == named);
        !is_configured
            && self.consensus.members().iter().any(|m| self.consensus.address_of(m) == named)
    }

    /// The addresses to ask, each once, without this node's own.
    fn candidates(&self, wanted: &JoinOptions) -> Vec<String> {
        let mut addresses = wanted.join.clone();
        addresses.extend(
            self.consensus
                .members()
                .into_iter()
                .filter(|m| m.node_id != self.consensus.node_id())
                .map(|m| self.consensus.address_of(&m)),
        );
        let mut seen = std::collections::HashSet::new();
        addresses.retain(|a| !a.is_empty() && !self.is_own(a) && seen.insert(a.clone()));
        addresses
    }

    /// See [`is_own`].
    pub(crate) fn is_own(&self, address: &str) -> bool {
        let advertised = self.address().unwrap_or_default();
        is_own(address, advertised, self.server.as_ref().map(|server| server.local_addr()))
    }

    async fn join_via(
        &self,
        address: &str,
        peer: Peer,
        wanted: &JoinOptions,
        deadline: Instant,
    ) -> Result<u64> {
        if peer.node_id == self.consensus.node_id() {
            return Err(Error::new(
                ErrorKind::Unavailable,
                "SAME_NODE_ID",
                format!(
                    "{address} is this node itself, or another one with the same node_id {:?}",
                    peer.node_id
                ),
            ));
        }
        let Some(cluster) = peer.cluster_id else {
            return Err(Error::new(
                ErrorKind::Unavailable,
                "NOT_A_MEMBER",
                format!("the node at {address} has not joined a cluster yet itself"),
            ));
        };
        self.identity.adopt(cluster)?;
        if self.consensus.is_fresh() && !self.admitted() {
            self.take_over_name(address, wanted, deadline).await?;
            self.set_admitted();
        }
        match self.send_join(address, self.join_request(wanted, deadline), deadline).await {
            Ok(joined) => Ok(joined.index),
            Err(e) if e.code() != "MEMBER_REPLACED" => Err(e),
            Err(e) if self.consensus.is_fresh() => {
                // A late request of an earlier directory came in between.
                self.take_over_name(address, wanted, deadline).await?;
                Err(e)
            }
            Err(_) => Err(Error::config(
                "CONFIG_NODE_ID",
                format!(
                    "another data directory has joined the cluster as {:?} since this one was removed: remove \
                     that member first, or let this node join with an empty directory and another node_id",
                    self.node_id()
                ),
            )),
        }
    }

    /// Asks the leader to remove an earlier member with this node's name.
    ///
    /// # Errors
    /// `Corruption` (`CORRUPTION_LOG`) if that member is this same directory, which has then lost
    /// acknowledged entries.
    async fn take_over_name(
        &self,
        address: &str,
        wanted: &JoinOptions,
        deadline: Instant,
    ) -> Result<()> {
        let mut replaces = None;
        loop {
            let request = proto::JoinRequest {
                prepare: true,
                replaces: replaces.clone(),
                ..self.join_request(wanted, deadline)
            };
            let mine = request.directory.clone();
            match self.send_join(address, request, deadline).await?.listed {
                None => return Ok(()),
                Some(listed) if listed.directory == mine => {
                    return match listed.votes && !self.admitted() {
                        true => Err(self.lost_log()),
                        false => Ok(()),
                    };
                }
                // Another directory took the name meanwhile. The next attempt replaces that one.
                Some(_) if replaces.is_some() => {
                    return Err(Error::new(
                        ErrorKind::Conflict,
                        "MEMBER_REPLACED",
                        "another node with the same node_id is joining",
                    ));
                }
                Some(listed) => replaces = Some(listed.directory),
            }
        }
    }

    /// Builds this node's join request.
    pub(crate) fn join_request(
        &self,
        wanted: &JoinOptions,
        deadline: Instant,
    ) -> proto::JoinRequest {
        let applied = self.consensus.database().applied().position;
        proto::JoinRequest {
            node_id: self.identity.node_id(),
            address: wanted.address.clone(),
            learner: wanted.role == Role::Learner,
            timeout_ms: remaining_ms(deadline),
            prepare: false,
            instance: self.request_ids.instance(),
            directory: self.consensus.directory_id().to_vec(),
            failure_domain: wanted.failure_domain.clone(),
            replaces: None,
            only_members: wanted.join.is_empty(),
            applied: applied.map(|end| proto::LogId { term: end.term, index: end.index }),
        }
    }

    async fn send_join(
        &self,
        address: &str,
        request: proto::JoinRequest,
        deadline: Instant,
    ) -> Result<proto::MemberResponse> {
        let timeout = deadline.saturating_duration_since(env::now());
        let body = codec::encode(&request);
        let reply = self
            .client
            .call(address, None, Lane::Control, Method::JoinVia as u32, body, timeout)
            .await
            .map_err(CallError::into_error)?;
        codec::decode(reply, "the answer to a join")
    }
}

/// Whether `address` is the advertised address or another spelling of the bound one. Host names are
/// not resolved, because they may stand for several nodes.
fn is_own(address: &str, advertised: &str, bound: Option<SocketAddr>) -> bool {
    if address == advertised {
        return true;
    }
    let parse = |address| {
        let (host, port) = split_address(address)?;
        let ip = match host {
            "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
            host => host.parse().ok()?,
        };
        Some(SocketAddr::new(ip, port))
    };
    let Some(named) = parse(address) else { return false };
    parse(advertised) == Some(named)
        || bound.is_some_and(|bound| {
            let everywhere = bound.ip().is_unspecified() && named.ip().is_loopback();
            bound.port() == named.port() && (bound.ip() == named.ip() || everywhere)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_knows_its_own_address_in_every_spelling() {
        let bound = |address: &str| Some(address.parse().unwrap());
        for (address, advertised, bound, own) in [
            ("n1:7001", "n1:7001", bound("10.0.0.1:7001"), true),
            ("10.0.0.1:7001", "n1:7001", bound("10.0.0.1:7001"), true),
            ("localhost:7001", "127.0.0.1:7001", bound("127.0.0.1:7001"), true),
            ("127.0.0.1:7001", "localhost:7001", bound("127.0.0.1:7001"), true),
            ("[0::1]:7001", "[::1]:7001", bound("[::1]:7001"), true),
            ("localhost:7001", "n1:7001", bound("0.0.0.0:7001"), true),
            ("127.0.0.1:7002", "127.0.0.1:7001", bound("127.0.0.1:7001"), false),
            ("127.0.0.2:7001", "127.0.0.1:7001", bound("127.0.0.1:7001"), false),
            ("10.0.0.2:7001", "10.0.0.1:7001", bound("0.0.0.0:7001"), false),
            // It may come to stand for another node.
            ("nodes.internal:7001", "10.0.0.1:7001", bound("0.0.0.0:7001"), false),
        ] {
            assert_eq!(is_own(address, advertised, bound), own, "{address} {advertised} {bound:?}");
        }
    }
}
