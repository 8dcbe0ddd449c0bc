//! [`Peers`]: what the other members said when they were last asked. This node asks them every five seconds, and
//! whenever a connection of theirs ends: whether they answer, how far they are, and what their clocks show (so
//! that one leader whose clock is far ahead does not take the time of all commands with it).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::Notify;
use tracing::Instrument;

use crate::ClusterCore;
use crate::consensus::MemberEntry;

/// How often the members are asked.
const INTERVAL: Duration = Duration::from_secs(5);
/// Connections that end together are one reason to ask.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// What a member said.
#[derive(Debug, Clone)]
pub(super) struct PeerHealth {
    pub applied_index: u64,
    /// How long it took, with the connecting where that was necessary.
    pub round_trip: Duration,
    /// How far its clock is ahead of this node's, in microseconds, where it says.
    pub clock_offset_us: Option<i64>,
    /// The version of the library that it runs, where it says.
    pub version: Option<String>,
}

/// The last answers, by the members' ids; none of those that did not answer.
#[derive(Default)]
pub struct Peers {
    answers: Mutex<BTreeMap<String, Option<PeerHealth>>>,
    wake: Arc<Notify>,
}

impl Peers {
    pub(super) fn answers(&self) -> BTreeMap<String, Option<PeerHealth>> {
        self.answers.lock().clone()
    }

    /// A connection to this node has ended: somebody may have gone.
    pub(crate) fn poll_soon(&self) {
        self.wake.notify_one();
    }
}

impl ClusterCore {
    /// Of the members that answered when they were last asked.
    pub fn longest_round_trip(&self) -> Duration {
        let answers = self.peers.answers.lock();
        answers.values().flatten().map(|answer| answer.round_trip).max().unwrap_or_default()
    }

    /// Asks all other members how they are.
    pub(crate) async fn poll_all(&self) {
        let others = self.consensus.members().into_iter().filter(|m| m.node_id != self.node_id());
        let asked = others.map(|m| async move {
            let answer = self.poll_member(&m).await;
            (m.node_id, answer)
        });
        let answers = futures_util::future::join_all(asked).await;
        *self.peers.answers.lock() = answers.into_iter().collect();
        self.observe();
    }

    async fn poll_member(&self, member: &MemberEntry) -> Option<PeerHealth> {
        let (before, begun) = (self.consensus.clock().now_us(), env::now());
        let pong = self.ping(&self.consensus.address_of(member), &member.node_id).await?;
        let round_trip = env::since(begun);
        let halfway = before + round_trip.as_micros() as i64 / 2;
        let clock_offset_us = (pong.clock_us != 0).then(|| pong.clock_us.saturating_sub(halfway));
        let version = Some(pong.version).filter(|version| !version.is_empty());
        Some(PeerHealth { applied_index: pong.applied_index, round_trip, clock_offset_us, version })
    }

    fn compare_clocks(&self) {
        let answers = self.peers.answers();
        let ahead = answers.values().flatten().filter_map(|answer| answer.clock_offset_us);
        self.consensus.clock().compare(ahead.collect(), answers.len() + 1);
    }
}

/// Starts the task of one node; it ends with it.
pub fn start(core: &Arc<ClusterCore>) {
    let weak: Weak<ClusterCore> = Arc::downgrade(core);
    let wake = core.peers.wake.clone();
    let task = async move {
        while let Some(core) = weak.upgrade().filter(|core| core.stopped().is_none()) {
            core.poll_all().await;
            core.compare_clocks();
            drop(core);
            tokio::select! {
                () = env::sleep(env::in_step(INTERVAL)) => {}
                () = wake.notified() => env::sleep(DEBOUNCE).await,
            }
        }
    };
    env::spawn(task.in_current_span());
}
