//! [`Pulse`]: the one timer that a node at rest needs.
//!
//! Raft's own clock ticks ten times a second to look whether a heartbeat or an election is due, and each tick wakes a
//! thread twice. So it runs only while an election may be near. A leader sends its heartbeats from here, and a follower
//! sleeps until its leader has been silent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use quorumlite_base::env;
use quorumlite_base::env::Mistake;
use tokio::sync::watch;

use super::freshness::Freshness;
use super::leadership::leads_alone;
use super::start::HEARTBEAT;
use super::types::{NodeId, Raft, TypeConfig};

/// Raft's clock runs again after so long without a word from the leader: two heartbeats are missing, and the lease is far
/// from over.
const SILENCE: Duration = Duration::from_millis(500);

/// See the module's documentation.
pub(super) struct Pulse {
    pub(super) raft: Raft,
    pub(super) freshness: Arc<Freshness>,
    /// When a leader was last heard.
    pub(super) contact: watch::Receiver<Option<Instant>>,
}

/// What a node has to look after.
#[derive(Clone, Copy, PartialEq)]
enum Duty {
    /// It leads, and there is no other member.
    Alone,
    Lead,
    Follow,
    /// It knows no leader, or one that votes no more and so is about to go.
    Elect,
}

impl Duty {
    fn of(now: &RaftServerMetrics<TypeConfig>) -> Duty {
        let membership = now.membership_config.membership();
        let is_followed =
            |leader: &NodeId| leader != &now.id && membership.voter_ids().any(|v| v == *leader);
        match now.state {
            _ if leads_alone(now) => Duty::Alone,
            ServerState::Leader => Duty::Lead,
            _ if now.current_leader.as_ref().is_some_and(is_followed) => Duty::Follow,
            _ => Duty::Elect,
        }
    }
}

impl Pulse {
    /// Until Raft has stopped.
    pub(super) async fn run(self) {
        let mut server = self.raft.server_metrics();
        loop {
            let duty = Duty::of(&server.borrow_and_update());
            self.raft.runtime_config().tick(duty == Duty::Elect);
            self.note_freshness();
            tokio::select! {
                biased;
                changed = server.changed() => if changed.is_err() { return },
                () = self.attend_to(duty) => return,
            }
        }
    }

    /// Returns only where Raft has stopped.
    async fn attend_to(&self, duty: Duty) {
        match duty {
            Duty::Alone => {
                let mut metrics = self.raft.metrics();
                while metrics.changed().await.is_ok() {
                    self.note_freshness();
                    // They change several times with every write.
                    env::sleep(HEARTBEAT).await;
                }
            }
            Duty::Lead => {
                while self.raft.trigger().heartbeat().await.is_ok() {
                    env::sleep(env::in_step(HEARTBEAT)).await;
                    self.note_freshness();
                }
            }
            Duty::Follow => loop {
                let (now, contact) = (env::now(), *self.contact.borrow());
                let silent_at = contact.map(|at| at + SILENCE).filter(|at| *at > now);
                let ticks = silent_at.is_none() && !Mistake::SleepThroughSilence.is_made();
                self.raft.runtime_config().tick(ticks);
                env::sleep_until(silent_at.unwrap_or(now + SILENCE)).await;
            },
            Duty::Elect => std::future::pending().await,
        }
    }

    fn note_freshness(&self) {
        self.freshness.lead(&self.raft.metrics().borrow_watched());
    }
}
