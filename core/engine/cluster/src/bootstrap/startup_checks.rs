//! The checks with which a restarting node finds out that it must not take part in its cluster.

use std::time::Instant;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env;
use quorumlite_base::error::{ErrorCode, ErrorKind, Result};
use quorumlite_base::role::Role;
use quorumlite_consensus::MemberEntry;
use quorumlite_transport::{CallError, Local};

use super::context::{Bootstrap, JoinOptions};
use super::discovery::HELLO_TIMEOUT;
use super::relocation::has_left;
use crate::directory::SUPERSEDED_MARKER;
use crate::identity::superseded;
use crate::membership::service::belongs_to;

impl Bootstrap {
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
            return Err(has_left(&address, e));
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

    /// Refuses to restart the only voter, now and in future, if one of its learners has been
    /// recovered into a new cluster. The voter elects itself, so both would accept writes. Learners
    /// that do not answer are ignored.
    ///
    /// # Errors
    /// `Forbidden` (`FORBIDDEN_CLUSTER`).
    pub(crate) async fn refuse_if_superseded(&self) -> Result<()> {
        let ask = |learner: MemberEntry| async move {
            let address = self.consensus.membership.address_of(&learner);
            let name = Some(learner.node_id.as_str());
            let hello = self.replica.client.hello_to(&address, name, HELLO_TIMEOUT).await;
            (address, hello)
        };
        let mut answers: FuturesUnordered<_> =
            self.consensus.membership.others().map(ask).collect();
        while let Some((address, hello)) = answers.next().await {
            if hello.is_err_and(|e| e.error().code() == ErrorCode::ForbiddenCluster) {
                let identity = &self.replica.identity;
                identity.save_file(SUPERSEDED_MARKER, &identity.cluster_hex(), true)?;
                let error = superseded(&identity.path()?);
                return Err(error.context(format!("the learner at {address} has left")));
            }
        }
        Ok(())
    }

    /// Refuses a copy of a member's directory at another address, while the member itself runs:
    /// both would be taken for the same voter.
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
