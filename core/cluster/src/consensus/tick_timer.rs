//! [`TickTimer`]: the only timer that an idle node needs.
//!
//! Raft ticks ten times a second, and each tick wakes a thread twice. So ticks are enabled only
//! when an election may be near. A leader sends heartbeats from here, and a follower sleeps until
//! its leader falls silent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use tokio::sync::watch;

use super::leadership::is_single_node_leader;
use super::read::freshness::Freshness;
use super::storage::state_machine::Raft;
use super::timing::HEARTBEAT;
use super::types::{NodeId, TypeConfig};

/// Ticks resume after this much silence: two missed heartbeats, well within the lease.
const CONTACT_TIMEOUT: Duration = Duration::from_millis(500);

/// Sends heartbeats, and enables or disables Raft's ticks.
pub(super) struct TickTimer {
    pub(super) raft: Raft,
    pub(super) freshness: Arc<Freshness>,
    /// The time of the last message from a leader.
    pub(super) contact: watch::Receiver<Option<Instant>>,
    pub(super) suspended: watch::Receiver<bool>,
}

/// What the timer does in the node's current state.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// It leads, and there is no other member.
    SingleNode,
    Lead,
    Follow,
    /// There is no leader, or the leader is no longer a voter.
    Elect,
}

impl Mode {
    fn of(now: &RaftServerMetrics<TypeConfig>) -> Mode {
        let membership = now.membership_config.membership();
        let is_followed =
            |leader: &NodeId| leader != &now.id && membership.voter_ids().any(|v| v == *leader);
        match now.state {
            _ if is_single_node_leader(now) => Mode::SingleNode,
            ServerState::Leader => Mode::Lead,
            _ if now.current_leader.as_ref().is_some_and(is_followed) => Mode::Follow,
            _ => Mode::Elect,
        }
    }
}

impl TickTimer {
    /// Runs until Raft stops.
    pub(super) async fn run(self) {
        let mut server = self.raft.server_metrics();
        let mut suspended = self.suspended.clone();
        loop {
            let mode = Mode::of(&server.borrow_and_update());
            // A leader without a successor keeps its timer, because it may be the only voter.
            let is_parked =
                *suspended.borrow_and_update() && matches!(mode, Mode::Follow | Mode::Elect);
            self.raft.runtime_config().tick(mode == Mode::Elect && !is_parked);
            self.note_freshness();
            tokio::select! {
                biased;
                changed = server.changed() => if changed.is_err() { return },
                Ok(()) = suspended.changed() => {}
                () = self.run_mode(mode), if !is_parked => return,
            }
        }
    }

    /// Returns only if Raft has stopped.
    async fn run_mode(&self, mode: Mode) {
        match mode {
            Mode::SingleNode => {
                let mut metrics = self.raft.metrics();
                while metrics.changed().await.is_ok() {
                    self.note_freshness();
                    // They change several times with every write.
                    env::sleep(HEARTBEAT).await;
                }
            }
            Mode::Lead => {
                while self.raft.trigger().heartbeat().await.is_ok() {
                    env::sleep(env::coalesced_delay(HEARTBEAT)).await;
                    self.note_freshness();
                }
            }
            Mode::Follow => loop {
                let (now, contact) = (env::now(), *self.contact.borrow());
                let silent_at = contact.map(|at| at + CONTACT_TIMEOUT).filter(|at| *at > now);
                let ticks = silent_at.is_none() && !InjectedBug::SleepThroughSilence.is_active();
                self.raft.runtime_config().tick(ticks);
                env::sleep_until(silent_at.unwrap_or(now + CONTACT_TIMEOUT)).await;
            },
            Mode::Elect => std::future::pending().await,
        }
    }

    fn note_freshness(&self) {
        self.freshness.lead(&self.raft.metrics().borrow_watched());
    }
}
