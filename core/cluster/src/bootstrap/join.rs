//! The requesting side of a join, which also changes a member's address or role.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::future::join_all;
use quorumlite_base::backoff::Backoff;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::role::Role;
use quorumlite_transport::{CallError, Lane, Local, Peer};

use super::context::{Bootstrap, JoinOptions};
use crate::bootstrap::discovery::HELLO_TIMEOUT;
use crate::codec;
use crate::membership::service::belongs_to;
use crate::proto::{self, Method};
use crate::routing::deadline::remaining_ms;
use quorumlite_consensus::MemberEntry;

const MIN_PAUSE: Duration = Duration::from_millis(50);
const BACKOFF: Backoff = Backoff::new(MIN_PAUSE, Duration::from_millis(500));

impl Bootstrap {
    /// Whether this node has fully joined with the requested address and role. A later promotion or
    /// demotion is ignored.
    pub(crate) fn is_member_as(&self, wanted: &JoinOptions) -> bool {
        self.consensus.membership.members().iter().any(|m| {
            m.node_id == self.consensus.node_id()
                && m.info.address == wanted.address
                && m.info.opened_as == wanted.role
                && !m.info.joining
        })
    }

    /// Whether the membership has the requested failure domain.
    pub(super) fn has_failure_domain(&self, wanted: &JoinOptions) -> bool {
        self.consensus.membership.members().iter().any(|m| {
            m.node_id == self.replica.node_id() && m.info.failure_domain == wanted.failure_domain
        })
    }

    /// Updates the failure domain. A failure is only logged.
    pub(super) async fn update_failure_domain(&self, wanted: &JoinOptions, deadline: Instant) {
        if !self.has_failure_domain(wanted)
            && let Err(error) = self.join(wanted, deadline).await
        {
            tracing::warn!(%error, "this node's failure domain has not been updated yet");
        }
    }

    /// Tries all known addresses until the leader has executed the join and this node has applied
    /// it.
    ///
    /// # Errors
    /// `Forbidden` if a configured peer, or every known one, rejects this node permanently (wrong
    /// secret or cluster). `Config` if the request is rejected or there is no address
    /// (`CONFIG_INVALID`). `Unavailable` (`JOIN_FAILED`) at the deadline.
    pub(crate) async fn join(&self, wanted: &JoinOptions, deadline: Instant) -> Result<()> {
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
            self.peers.handshake_all(others).await;
            env::sleep(BACKOFF.longest()).await;
        }
        std::future::pending().await
    }

    async fn join_any(&self, wanted: &JoinOptions, deadline: Instant) -> Result<()> {
        if self.candidates(wanted).is_empty() {
            return Err(Error::invalid(format!(
                "join={:?} lists only this node itself: use the address of a member, or omit \
                     join to start a new cluster",
                wanted.join
            )));
        }
        let mut failures = 0;
        let mut last: Option<Error> = None;
        loop {
            // Handshakes run concurrently, so an unresponsive peer delays no other.
            let mut handshakes = self.peers.handshake_stream(self.candidates(wanted), deadline);
            let mut refusal = None;
            // A refusal from an address that was not configured, and whether a retry can succeed.
            let mut refused_elsewhere = None;
            let mut is_open = false;
            while let Some((address, hello)) = handshakes.next().await {
                // Another cluster may now use a member's old address.
                let decides = hello.is_ok() || !self.is_only_in_membership(&address, wanted);
                let joined = match hello {
                    Ok(peer) => self.join_via(&address, peer, wanted, deadline).await,
                    Err(e) => Err(e),
                };
                match joined {
                    Ok(index) => return self.replica.wait_caught_up(index, deadline).await,
                    // A member that is updated before the others waits for them.
                    Err(e)
                        if e.code() == ErrorCode::ForbiddenVersion
                            && !self.consensus.is_fresh() =>
                    {
                        last = Some(e.context(address));
                        is_open = true;
                    }
                    Err(e)
                        if matches!(e.kind(), ErrorKind::Forbidden | ErrorKind::Config)
                            || matches!(
                                e.code(),
                                ErrorCode::CorruptionHistory | ErrorCode::CorruptionLog
                            ) =>
                    {
                        // Another one may belong to the right cluster.
                        let e = e.context(format!("cannot join through {address}"));
                        let refused = if decides { &mut refusal } else { &mut refused_elsewhere };
                        refused.get_or_insert(e);
                    }
                    // An attempt that the deadline cut short must not hide the earlier reason.
                    Err(_) if last.is_some() && env::now() + MIN_PAUSE >= deadline => {
                        is_open = true;
                    }
                    Err(e) => {
                        tracing::debug!(address, error = %e, "this node has not joined the cluster yet");
                        last = Some(e.context(address));
                        is_open = true;
                    }
                }
                self.replica.check_running()?;
            }
            drop(handshakes);
            if let Some(refusal) = refusal.or(refused_elsewhere.filter(|_| !is_open)) {
                return Err(refusal);
            }
            let pause = BACKOFF.pause(failures);
            if env::now() + pause >= deadline {
                let last = last.map_or_else(String::new, |e| format!(" (last: {e})"));
                return Err(Error::new(
                    ErrorCode::JoinFailed,
                    format!(
                        "could not join through {} in time{last}; check that a member is running \
                         there. Open the first node of a cluster with listen and without join",
                        self.candidates(wanted).join(", ")
                    ),
                ));
            }
            env::sleep(pause).await;
            failures += 1;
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
        for (address, hello) in self.peers.handshakes(self.candidates(wanted), deadline).await {
            match hello {
                Err(e) if e.code() == ErrorCode::ForbiddenCluster => {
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
        let members = self.consensus.membership.members();
        let voters = members.iter().filter(|m| m.role == Role::Voter).count();
        let others = members.into_iter().filter(|m| m.node_id != self.consensus.node_id());
        let left = deadline.saturating_duration_since(env::now()).min(HELLO_TIMEOUT);
        let asked = others.filter(|m| m.role == Role::Voter).map(|m| async move {
            let address = self.consensus.membership.address_of(&m);
            let hello = self.replica.client.hello_to(&address, Some(&m.node_id), left).await;
            (address, hello.map_err(CallError::into_error))
        });
        let mut refusals: Vec<_> = join_all(asked)
            .await
            .into_iter()
            .filter_map(|(address, hello)| Some((address, hello.err()?)))
            .filter(|(_, e)| {
                e.kind() == ErrorKind::Forbidden && e.code() != ErrorCode::ForbiddenVersion
            })
            .collect();
        // A member with a new cluster ID was recovered without this node.
        let recovered = refusals.iter().position(|(_, e)| e.code() == ErrorCode::ForbiddenCluster);
        if let Some(recovered) = recovered {
            let (address, e) = refusals.swap_remove(recovered);
            return Err(e.context(format!(
                "the member at {address} has left this cluster: if recover_lost_quorum started a \
                 new one there, move this node's data directory away and join the new one"
            )));
        }
        if voters - refusals.len() > voters / 2 {
            return Ok(());
        }
        match refusals.pop() {
            Some((address, e)) => {
                Err(e.context(format!("cannot connect to the cluster through {address}")))
            }
            None => Ok(()),
        }
    }

    /// Whether `address` comes only from the stored membership and not from `join`.
    fn is_only_in_membership(&self, address: &str, wanted: &JoinOptions) -> bool {
        let named = address.split('@').next().unwrap_or(address);
        let is_configured = wanted.join.iter().any(|seed| seed == named);
        !is_configured
            && self
                .consensus
                .membership
                .members()
                .iter()
                .any(|m| self.consensus.membership.address_of(m) == named)
    }

    /// The addresses to ask, each once, without this node's own.
    fn candidates(&self, wanted: &JoinOptions) -> Vec<String> {
        let mut addresses = wanted.join.clone();
        addresses.extend(
            self.consensus.membership.others().map(|m| self.consensus.membership.address_of(&m)),
        );
        let mut seen = std::collections::HashSet::new();
        addresses.retain(|a| !a.is_empty() && !self.peers.is_own(a) && seen.insert(a.clone()));
        addresses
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
                ErrorCode::JoinFailed,
                format!(
                    "{address} is this node itself, or another one with the same node_id {:?}",
                    peer.node_id
                ),
            ));
        }
        let Some(cluster) = peer.cluster_id else {
            return Err(Error::new(
                ErrorCode::NotAMember,
                format!("the node at {address} has not joined a cluster yet"),
            ));
        };
        self.replica.identity.adopt(cluster)?;
        if self.consensus.is_fresh() && !self.consensus.service.is_admitted() {
            self.take_over_name(address, wanted, deadline).await?;
            self.consensus.service.admit();
        }
        match self.send_join(address, self.join_request(wanted, deadline), deadline).await {
            Ok(joined) => Ok(joined.index),
            Err(e) if e.code() != ErrorCode::MemberReplaced => Err(e),
            Err(e) if self.consensus.is_fresh() => {
                // A late request of an earlier directory came in between.
                self.take_over_name(address, wanted, deadline).await?;
                Err(e)
            }
            Err(_) => Err(Error::invalid(format!(
                "another data directory has joined the cluster as {:?} since this one was removed: remove \
                     that member first, or let this node join with an empty directory and another node_id",
                self.replica.node_id()
            ))),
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
                    return if listed.votes && !self.consensus.service.is_admitted() {
                        Err(self.replica.identity.lost_log())
                    } else {
                        Ok(())
                    };
                }
                // Another directory took the name meanwhile. The next attempt replaces that one.
                Some(_) if replaces.is_some() => {
                    return Err(Error::new(
                        ErrorCode::MemberReplaced,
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
            import_hash: wanted.import_hash.clone(),
            node_id: self.replica.identity.node_id(),
            address: wanted.address.clone(),
            learner: wanted.role == Role::Learner,
            timeout_ms: remaining_ms(deadline),
            prepare: false,
            instance: self.replica.identity.instance(),
            directory: self.consensus.directory_id().to_vec(),
            failure_domain: wanted.failure_domain.clone(),
            replaces: None,
            has_peers: wanted.has_peers,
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
            .replica
            .client
            .call(address, None, Lane::Control, Method::JoinVia as u32, body, timeout)
            .await
            .map_err(CallError::into_error)?;
        codec::decode(reply, "a join response")
    }

    /// Refuses a copy of a member's directory at another address, while the member itself runs: both would be
    /// taken for the same voter.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`).
    pub(crate) async fn refuse_if_running_elsewhere(&self, wanted: &JoinOptions) -> Result<()> {
        let me = self
            .consensus
            .membership
            .members()
            .into_iter()
            .find(|m| m.node_id == self.replica.node_id());
        let elsewhere =
            |me: &MemberEntry| !me.info.address.is_empty() && me.info.address != wanted.address;
        if let Some(me) = me.filter(elsewhere)
            && let Some(pong) = self.peers.ping(&me.info.address, &me.node_id).await
            && pong.instance != self.replica.identity.instance()
        {
            return Err(belongs_to(&me));
        }
        Ok(())
    }
}
