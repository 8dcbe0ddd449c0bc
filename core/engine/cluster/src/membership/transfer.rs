//! Leadership transfer to a named voter.

use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::role::Role;

use super::service::{MembershipService, unknown_member};
use crate::codec;
use crate::proto::{self, Method};
use crate::routing::deadline::remaining_ms;

/// The longest interval between checks for the new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl MembershipService {
    /// Hands leadership over and waits until the new leader is known. It is asked for once.
    ///
    /// # Errors
    /// `Config` if the voter cannot lead now (`CONFIG_QUORUM`) or there is no such member
    /// (`CONFIG_MEMBER`), `Unavailable` (`NOT_READY`) if it did not take over.
    pub async fn transfer_leadership(&self, node_id: &str, deadline: Instant) -> Result<()> {
        let request = proto::MemberRequest {
            node_id: node_id.to_owned(),
            timeout_ms: remaining_ms(deadline),
            ..Default::default()
        };
        let local = || self.handle_transfer(node_id);
        let body = codec::encode(&request);
        let term = self
            .router
            .index_from_leader(deadline, Method::TransferLeadership, body, local)
            .await?;
        let mut watch = self.consensus.leadership.watch_leader();
        loop {
            let now = self.consensus.leadership.term();
            let reason = match self.consensus.leadership.leader() {
                Some(leader) if leader == node_id => return Ok(()),
                Some(leader) if now > term => format!("{leader} became the leader"),
                _ if env::now() >= deadline => "no leader was elected in time".to_owned(),
                _ => {
                    watch.changed(deadline.min(env::now() + POLL_INTERVAL)).await;
                    self.replica.check_running()?;
                    continue;
                }
            };
            return Err(Error::new(
                ErrorCode::NotReady,
                format!("the leadership transfer to {node_id} failed: {reason}"),
            ));
        }
    }

    /// Hands over from this node, which must lead, and returns the term in which it has led.
    pub(crate) async fn handle_transfer(&self, node_id: &str) -> Result<u64> {
        self.consensus.leadership.check_leader()?;
        let term = self.consensus.leadership.term();
        let members = self.consensus.membership.members();
        let Some(member) = members.iter().find(|m| m.node_id == node_id) else {
            return Err(unknown_member(node_id, &members));
        };
        if member.role == Role::Learner {
            return Err(refused(node_id, "it is a learner: promote it first"));
        }
        if node_id == self.replica.node_id() {
            return Ok(term);
        }
        let Some(answer) = self.peers.ping_member(member).await else {
            return Err(refused(node_id, "it is unreachable: start it, or choose another voter"));
        };
        if answer.avoids_leadership {
            let reason = "it has the option avoid_leadership: choose another voter";
            return Err(refused(node_id, reason));
        }
        self.consensus.leadership.transfer_leadership(node_id).await?;
        Ok(term)
    }
}

fn refused(node_id: &str, reason: &str) -> Error {
    Error::new(
        ErrorCode::ConfigQuorum,
        format!("{node_id:?} cannot become the leader now: {reason}"),
    )
}
