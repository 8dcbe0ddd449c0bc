//! [`Loader`]: replaces the cluster's database with a file, through the log.

use std::time::Instant;

use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_sqlite::LoadStep;

use crate::ClusterCore;
use crate::consensus::codec;
use crate::proto::{self, Method};
use crate::routing::leader::remaining_ms;

impl ClusterCore {
    /// Executes a step of a load on the leader. Idempotent.
    pub async fn load_on_leader(&self, step: &LoadStep, deadline: Instant) -> Result<u64> {
        let request = proto::LoadRequest {
            step: Some(codec::load_step_to_proto(step)),
            timeout_ms: remaining_ms(deadline),
        };
        let local = || self.handle_load(step);
        self.member_change(deadline, Method::Load, codec::encode(&request), local).await
    }

    /// # Errors
    /// `Busy` (`BUSY_DISK`) if the leader lacks disk space for the step. Followers were checked
    /// earlier.
    pub(crate) async fn handle_load(&self, step: &LoadStep) -> Result<u64> {
        check(self.node_id(), self.consensus.database().free_bytes(), step.disk_bytes())?;
        self.consensus.load(step).await
    }

    /// Checks that every reachable member has `bytes` of free disk space.
    ///
    /// # Errors
    /// `Busy` (`BUSY_DISK`) if one has not, because it would stop during the load.
    pub async fn check_free_space(&self, bytes: u64) -> Result<()> {
        check(self.node_id(), self.consensus.database().free_bytes(), bytes)?;
        let others = self.consensus.members().into_iter().filter(|m| m.node_id != self.node_id());
        let asked = others.map(|m| async move {
            let pong = self.ping(&self.consensus.address_of(&m), &m.node_id).await;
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
                "the disk of node {node} has room for {free} bytes, and loading the file takes {needed} there until it is \
                 done"
            ),
        )
        .with_retryable(false)),
        _ => Ok(()),
    }
}
