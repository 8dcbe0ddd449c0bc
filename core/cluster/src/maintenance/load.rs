//! [`Loader`]: replaces the cluster's database with a file, through the log.

use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_sqlite::{LOAD_CHUNK, LoadAction, LoadStep, no_space};

use crate::consensus::{Admission, Consensus, codec};
use crate::peers::Peers;
use crate::proto;
use crate::proto::Method;
use crate::replica::Replica;
use crate::routing::deadline::remaining_ms;
use crate::routing::leader::Router;
use crate::routing::lease_arbiter::LeaseArbiter;

/// Sends the steps of a load to the leader, and checks for free disk space.
pub struct Loader {
    consensus: Arc<Consensus>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    arbiter: Arc<LeaseArbiter>,
    replica: Arc<Replica>,
}

impl Loader {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        router: &Arc<Router>,
        arbiter: &Arc<LeaseArbiter>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            peers: peers.clone(),
            router: router.clone(),
            arbiter: arbiter.clone(),
            replica: replica.clone(),
        })
    }

    /// Executes a step of a load on the leader. Idempotent.
    pub async fn load_on_leader(&self, step: &LoadStep, deadline: Instant) -> Result<u64> {
        let request = proto::LoadRequest {
            step: Some(codec::load_step_to_proto(step)),
            timeout_ms: remaining_ms(deadline),
        };
        let local = || self.handle_load(step);
        self.router.member_change(deadline, Method::Load, codec::encode(&request), local).await
    }

    /// # Errors
    /// `Busy` (`BUSY_DISK`) if the leader lacks disk space for the step. Followers were checked
    /// earlier. `SQLITE_FULL` if the file exceeds `max_database_bytes`.
    pub(crate) async fn handle_load(&self, step: &LoadStep) -> Result<u64> {
        if let LoadAction::Store { number, .. } = step.act
            && let Some(quota) = self.consensus.database().usage().quota
            && number > quota / LOAD_CHUNK as u64
        {
            return Err(no_space("the file is larger than max_database_bytes: raise the limit"));
        }
        check(self.replica.node_id(), self.consensus.database().free_bytes(), step.disk_bytes())?;
        let _admission = match step.act {
            LoadAction::Install { .. } | LoadAction::Vacuum => {
                self.arbiter.admit_eventually().await?
            }
            _ => Admission::Exempt,
        };
        self.consensus.control.load(step).await
    }

    /// Checks that every reachable member has `bytes` of free disk space.
    ///
    /// # Errors
    /// `Busy` (`BUSY_DISK`) if one has not, because it would pause during the load.
    pub async fn check_free_space(&self, bytes: u64) -> Result<()> {
        check(self.replica.node_id(), self.consensus.database().free_bytes(), bytes)?;
        let others = self.consensus.membership.others();
        let asked = others.map(|m| async move {
            let pong = self.peers.ping_member(&m).await;
            let free = pong.map(|pong| pong.free_bytes).filter(|free| *free > 0);
            check(&m.node_id, free, bytes)
        });
        futures_util::future::join_all(asked).await.into_iter().collect()
    }
}

fn check(node: &str, free: Option<u64>, needed: u64) -> Result<()> {
    match free {
        Some(free) if free < needed => Err(Error::new(
            ErrorKind::Busy,
            "BUSY_DISK",
            format!(
                "the disk of node {node} has {free} bytes free, but replacing its database \
                 temporarily needs {needed}"
            ),
        )
        .with_retryable(false)),
        _ => Ok(()),
    }
}
