//! [`EngineSwitch`]: the leader activates the engine that a majority of the voters has, whether it
//! is newer or older than the active one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_sqlite::Engine;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use crate::maintenance::replica_check::ReplicaCheck;
use crate::peers::Peers;
use crate::routing::lease_arbiter::LeaseArbiter;

/// How often the leader counts the engines while they differ.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long writes are held to compare the replicas. It is below the default timeout of a write.
const HOLD_TIME: Duration = Duration::from_secs(8);

pub(crate) struct EngineSwitch {
    peers: Arc<Peers>,
    arbiter: Arc<LeaseArbiter>,
    check: Arc<ReplicaCheck>,
}

impl EngineSwitch {
    pub(crate) fn new(
        peers: &Arc<Peers>,
        arbiter: &Arc<LeaseArbiter>,
        check: &Arc<ReplicaCheck>,
    ) -> Self {
        Self { peers: peers.clone(), arbiter: arbiter.clone(), check: check.clone() }
    }

    /// Starts the task. A single node first switches, if it can before `deadline`.
    pub(crate) async fn start(
        self,
        tasks: &TaskTracker,
        stop: &CancellationToken,
        deadline: Instant,
    ) {
        let consensus = &self.peers.replica.consensus;
        if consensus.database().is_foreign() && consensus.membership.members().len() == 1 {
            _ = env::timeout_at(deadline, Box::pin(self.switch())).await;
        }
        let (span, stop) =
            (tracing::info_span!("cluster", node = consensus.node_id()), stop.clone());
        let task = async move { stop.run_until_cancelled(self.run()).await };
        env::spawn_tracked(tasks, task.instrument(span));
    }

    async fn run(self) {
        while self.peers.replica.stopped().is_none() {
            if !self.peers.replica.consensus.database().is_foreign() {
                self.peers.mixed_engines.notified().await;
            }
            if let Err(error) = Box::pin(self.switch()).await {
                tracing::debug!(%error, "cannot switch the active engine");
            }
            env::sleep(POLL_INTERVAL).await;
        }
    }

    async fn switch(&self) -> Result<()> {
        let Some((engine, can_compare)) = self.successor().await else { return Ok(()) };
        // Results do not show every stored value, so compare the content while that is possible.
        let _held = if can_compare {
            let deadline = env::now() + HOLD_TIME;
            let held = env::timeout_at(deadline, self.arbiter.hold_writes()).await;
            let Some(held) = held.ok().transpose()? else { return Ok(()) };
            let scrub = env::timeout_at(deadline, self.check.scrub_now(deadline)).await;
            let is_equal = scrub.unwrap_or(Ok(false))?;
            // A replica that differs is quarantined now, and counts again after its repair.
            if self.successor().await.is_none_or(|(now, _)| now.id != engine.id) {
                return Ok(());
            }
            if !is_equal {
                tracing::warn!(
                    "the replica comparison did not finish before the SQLite engine switch"
                );
            }
            Some(held)
        } else {
            None
        };
        let index = self.peers.replica.consensus.membership.activate_engine(engine.clone()).await?;
        tracing::info!(release = engine.release.as_str(), index, "switched the active engine");
        Ok(())
    }

    /// On the leader: the engine to switch to, and whether a sound voter still has the active one.
    async fn successor(&self) -> Option<(Engine, bool)> {
        let consensus = &self.peers.replica.consensus;
        let database = consensus.database();
        if !consensus.leadership.is_leader()
            || database.health().get().is_paused()
            || database.halted().is_some()
        {
            return None;
        }
        let pongs = self.peers.ping_voters().await;
        let voters = pongs.len() + 1;
        let sound = pongs.into_iter().flatten().filter(|pong| !pong.damaged);
        let engines = sound.map(|pong| Engine { id: pong.engine, release: pong.engine_release });
        let engines: Vec<_> = engines.chain([database.engine()]).collect();
        let count = |id: u64| engines.iter().filter(|engine| engine.id == id).count();
        let active = database.applied().engine?.id;
        let engine = engines.iter().find(|e| e.id != active && 2 * count(e.id) > voters)?;
        Some((engine.clone(), count(active) > 0))
    }
}

impl Peers {
    /// Wakes the [`EngineSwitch`] if a peer with this engine, or this node, lacks the active one.
    pub(crate) fn note_engine(&self, id: u64) {
        let database = self.replica.consensus.database();
        if database.is_foreign() || database.applied().engine.is_some_and(|active| active.id != id)
        {
            self.mixed_engines.notify_one();
        }
    }
}
