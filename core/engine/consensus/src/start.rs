//! How openraft is set up and started.

use std::sync::Arc;

use openraft::SnapshotPolicy;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::instance::Raft;
use crate::network::client::Network;
use crate::storage::log_store::LogStore;
use crate::storage::state_machine::StateMachine;
use crate::timing::Timing;
use crate::types::{Metrics, NodeId};

pub(crate) async fn start_raft(
    node_id: NodeId,
    network: Network,
    log_store: LogStore,
    machine: StateMachine,
) -> Result<Raft, Box<dyn std::error::Error + Send + Sync>> {
    let config = raft_config(network.timing)?;
    let raft = openraft::Raft::new(node_id, config, network, log_store, machine).await?;
    let load = async {
        // The metrics start out empty; from here on they show what the log holds.
        let loaded =
            raft.with_raft_state(|state| *state.membership_state.effective().log_id()).await?;
        let loaded = |m: &Metrics| *m.membership_config.log_id() >= loaded;
        raft.wait(None).metrics(loaded, "the membership is loaded").await?;
        Ok(())
    };
    match load.await {
        Ok(()) => Ok(Raft::new(raft)),
        Err(e) => {
            _ = raft.shutdown().await;
            Err(e)
        }
    }
}

pub(crate) fn start_failed(e: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorCode::Internal, format!("the node cannot start: {e}")).with_retryable(false)
}

fn raft_config(timing: Timing) -> Result<Arc<openraft::Config>> {
    let config = openraft::Config {
        cluster_name: "quorumlite".into(),
        heartbeat_interval: timing.heartbeat().as_millis() as u64,
        election_timeout_min: timing.election().start().as_millis() as u64,
        election_timeout_max: timing.election().end().as_millis() as u64,
        // See `heartbeats`.
        enable_tick: false,
        // Until the membership is known to mean this node: see `follow_membership`.
        enable_elect: false,
        enable_pre_vote: Some(!InjectedBug::SkipPreVote.is_active()),
        // A restarted leader may have sent entries that its own log lost, so it must be elected
        // anew, with a pre-vote and only once `enable_elect` allows it.
        enable_leader_restore: Some(false),
        // A follower that was restored from an older copy has lost what it had acknowledged, and is
        // sent it again. (One that lost everything is not admitted before it has joined anew.)
        allow_log_reversion: Some(true),
        // The log is purged by size: see `compaction`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Raft would block if this filled up while a large commit is applied.
        state_machine_channel_size: Some(1 << 24),
        // A new learner may vote once it is this close to the end of the log.
        replication_lag_threshold: 64,
        backoff: Some("50ms,100ms,200ms..1s".into()),
        ..Default::default()
    };
    config.validate().map(Arc::new).map_err(|e| start_failed(&e))
}
