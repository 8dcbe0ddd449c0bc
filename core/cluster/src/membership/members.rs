//! What the nodes ask each other about: who is reachable, who leads, who is who.

use std::time::{Duration, Instant};

use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::status::Member;
use quorumlite_transport::{CallError, Lane};

use crate::ClusterCore;
use crate::bootstrap::join::JoinOptions;
use crate::config::Config;
use crate::consensus::{MemberEntry, codec};
use crate::proto::{self, Method};

/// A member that does not answer a ping for so long is called unreachable.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

impl ClusterCore {
    pub(crate) async fn ping(&self, address: &str, node_id: &str) -> Option<proto::PingResponse> {
        self.try_ping(address, node_id, PING_TIMEOUT).await.ok()
    }

    /// Pings the node `node_id` at `address`.
    ///
    /// # Errors
    /// Transport errors; `Forbidden` if either side rejects the other.
    pub(super) async fn try_ping(
        &self,
        address: &str,
        node_id: &str,
        timeout: Duration,
    ) -> Result<proto::PingResponse> {
        let body = codec::encode(&proto::PingRequest {
            node_id: self.node_id().to_owned(),
            directory: self.consensus.directory_id().to_vec(),
        });
        let method = Method::Ping as u32;
        let call = self.client.call(address, Some(node_id), Lane::Control, method, body, timeout);
        let answer = call.await;
        // All members ping each other, so a stale address from a delayed handshake is soon
        // discarded everywhere.
        if let Err(CallError::NotSent(_)) = answer {
            self.consensus.forget_address(node_id, address);
        }
        let pong = codec::decode(answer.map_err(CallError::into_error)?, "the answer to a ping")?;
        self.record_membership(&pong);
        Ok(pong)
    }

    /// Whether a member answers now.
    pub async fn answers(&self, member: &MemberEntry) -> bool {
        member.node_id == self.node_id()
            || self.ping(&self.consensus.address_of(member), &member.node_id).await.is_some()
    }

    /// Pings all members and returns their state.
    pub async fn ping_members(&self) -> Vec<Member> {
        self.poll_all().await;
        self.known_members()
    }

    /// Refuses a copy of a member's directory at another address, while the member itself runs: both would be
    /// taken for the same voter.
    ///
    /// # Errors
    /// `Config` (`CONFIG_NODE_ID`).
    pub(crate) async fn refuse_if_running_elsewhere(&self, wanted: &JoinOptions) -> Result<()> {
        let me = self.consensus.members().into_iter().find(|m| m.node_id == self.node_id());
        let elsewhere =
            |me: &MemberEntry| !me.info.address.is_empty() && me.info.address != wanted.address;
        if let Some(me) = me.filter(elsewhere)
            && let Some(pong) = self.ping(&me.info.address, &me.node_id).await
            && pong.instance != self.request_ids.instance()
        {
            return Err(belongs_to(&me));
        }
        Ok(())
    }

    /// Gets a read index from the shared barrier, retrying until `deadline`.
    pub async fn shared_read_index(&self, deadline: Instant) -> Result<u64> {
        loop {
            match env::timeout_at(deadline, self.barrier.index()).await {
                Ok(Ok(index)) => return Ok(index),
                Ok(Err(e)) if env::now() >= deadline => return Err(e),
                Ok(Err(e)) => match e.kind() {
                    ErrorKind::Unavailable | ErrorKind::Timeout
                        if self.stopped().is_none() && self.removed().is_none() => {}
                    _ => return Err(self.stopped().unwrap_or(e)),
                },
                Err(_) if self.consensus.leader().is_none() => return Err(self.no_leader()),
                Err(_) => {
                    return Err(Error::new(
                        ErrorKind::Timeout,
                        "TIMEOUT",
                        "the leader could not confirm before the deadline that it still leads; it \
                         may have lost its majority",
                    ));
                }
            }
        }
    }

    /// Refuses a local read on a node whose data is too old: it was out of touch, or is behind.
    pub fn check_staleness(
        &self,
        consistency: Consistency,
        max_staleness: Option<Duration>,
    ) -> Result<()> {
        let Some(max) = max_staleness else { return Ok(()) };
        if !matches!(consistency, Consistency::None | Consistency::Session) {
            return Ok(());
        }
        match self.consensus.staleness() {
            Some(age) if age <= max => Ok(()),
            age => Err(Error::new(
                ErrorKind::Unavailable,
                "STALE",
                format!(
                    "the data of this node is {} old, max_staleness is {} s: it is out of touch with \
                     the leader, or has not applied yet what it heard of; read at another node, or \
                     allow more",
                    age.map_or("of before it was opened, or".to_owned(), |a| format!(
                        "{:.3} s",
                        a.as_secs_f64()
                    )),
                    max.as_secs_f64()
                ),
            )),
        }
    }

    /// A directory that is open in this process can be opened again only as the same node.
    pub fn check_same(&self, config: &Config) -> Result<()> {
        let same = config.node_id.as_deref().is_none_or(|id| id == self.node_id())
            && config.listen == self.listen;
        if same {
            return Ok(());
        }
        Err(Error::config(
            "CONFIG_IN_USE",
            format!(
                "{} is open in this process already, with another node_id or listen; close it \
                 first, or open it with the same options",
                config.dir().display()
            ),
        ))
    }
}

pub(super) fn belongs_to(member: &MemberEntry) -> Error {
    Error::config(
        "CONFIG_NODE_ID",
        format!(
            "node_id {:?} belongs to the node at {}, which is running; give every node another node_id",
            member.node_id, member.info.address
        ),
    )
}
