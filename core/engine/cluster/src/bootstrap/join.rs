//! The requesting side of a join, which also changes a member's address or role.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use quorumlite_base::backoff::Backoff;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::role::Role;
use quorumlite_transport::{CallError, Lane, Local, Peer};

use super::context::{Bootstrap, JoinOptions};
use crate::codec;
use crate::proto::{self, Method};
use crate::routing::deadline::remaining_ms;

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
            if let Some(index) = self.ask_each_candidate(wanted, deadline, &mut last).await? {
                return self.replica.wait_caught_up(index, deadline).await;
            }
            let pause = BACKOFF.pause(failures);
            if env::now() + pause >= deadline {
                // The handshake has succeeded then, and the member has waited for its leader.
                let advice = if last.as_ref().is_some_and(is_unanswered_join) {
                    "that member is running, so check that its cluster has a leader, which needs a \
                     majority of the voters"
                } else {
                    "check that a member is running there. Open the first node of a cluster with \
                     listen and without join"
                };
                let last = last.map_or_else(String::new, |e| format!(" (last: {e})"));
                return Err(Error::new(
                    ErrorCode::JoinFailed,
                    format!(
                        "could not join through {} in time{last}; {advice}",
                        self.candidates(wanted).join(", ")
                    ),
                ));
            }
            env::sleep(pause).await;
            failures += 1;
        }
    }

    /// Returns the log index of the join, or `None` if a later attempt may succeed. `last` is the
    /// latest reason for that.
    async fn ask_each_candidate(
        &self,
        wanted: &JoinOptions,
        deadline: Instant,
        last: &mut Option<Error>,
    ) -> Result<Option<u64>> {
        // Handshakes run concurrently, so an unresponsive peer delays no other.
        let mut handshakes = self.peers.handshake_stream(self.candidates(wanted), deadline);
        let mut refusal = None;
        // Another cluster may now use a member's old address, so its refusal decides nothing.
        let mut refusal_at_old_address = None;
        let mut may_succeed_later = false;
        while let Some((address, hello)) = handshakes.next().await {
            let is_old_address = hello.is_err() && self.is_only_in_membership(&address, wanted);
            let joined = match hello {
                Ok(peer) => self.join_via(&address, peer, wanted, deadline).await,
                Err(e) => Err(e),
            };
            let error = match joined {
                Ok(index) => return Ok(Some(index)),
                Err(error) => error,
            };
            if error.code() == ErrorCode::ForbiddenVersion && !self.consensus.is_fresh() {
                // A member that is updated before the others waits for them.
                may_succeed_later = true;
                *last = Some(error.context(address));
            } else if is_refusal(&error) {
                // Another address may belong to the right cluster.
                let error = error.context(format!("cannot join through {address}"));
                let slot = if is_old_address { &mut refusal_at_old_address } else { &mut refusal };
                slot.get_or_insert(error);
            } else {
                may_succeed_later = true;
                // An attempt that the deadline cut short must not hide the earlier reason.
                if last.is_none() || env::now() + MIN_PAUSE < deadline {
                    tracing::debug!(address, %error, "this node has not joined the cluster yet");
                    *last = Some(error.context(address));
                }
            }
            self.replica.check_running()?;
        }
        match (refusal, refusal_at_old_address) {
            (Some(error), _) => Err(error),
            (None, Some(error)) if !may_succeed_later => Err(error),
            (None, _) => Ok(None),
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
    pub(super) fn candidates(&self, wanted: &JoinOptions) -> Vec<String> {
        let mut addresses = wanted.join.clone();
        let membership = &self.consensus.membership;
        let stored = membership.others().map(|m| membership.address_of(&m));
        addresses.extend(stored.filter(|a| self.replica.identity.check_may_dial(a).is_ok()));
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
                "another data directory has joined the cluster as {:?} since this one was removed: \
                 remove that member first, or let this node join with an empty directory and \
                 another node_id",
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
            let answer = self.send_join(address, request, deadline).await?;
            // The membership of a copied cluster may still have addresses of the original.
            if !answer.avoided.is_empty() {
                self.replica.identity.set_avoided(answer.avoided.into_iter().collect());
                self.replica.identity.save_home().await;
            }
            match answer.listed {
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
        let applied = self.consensus.system_database().applied().position;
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
}

/// Whether a member has received a request to join, and has not completed it.
fn is_unanswered_join(error: &Error) -> bool {
    error.effect() == Effect::Unknown
        || matches!(error.code(), ErrorCode::NoLeader | ErrorCode::Timeout | ErrorCode::PeerTimeout)
}

/// Whether asking the same node again would fail in the same way.
fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Forbidden | ErrorKind::Config)
        || matches!(error.code(), ErrorCode::CorruptionHistory | ErrorCode::CorruptionLog)
}
