//! [`Peers`]: the reachability, progress and clock offset of the other members.
//!
//! They are polled every five seconds and whenever a connection closes. The offsets keep a leader
//! with a fast clock from moving command time into the future.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::sync::Mutex;
use tokio::sync::Notify;
use tracing::Instrument;

use crate::ClusterCore;
use crate::consensus::MemberEntry;

/// The interval at which members are pinged.
const INTERVAL: Duration = Duration::from_secs(5);
/// Connections that close within this time trigger one poll.
const DEBOUNCE: Duration = Duration::from_millis(50);

/// A member's last ping response.
#[derive(Debug, Clone)]
pub(super) struct PeerHealth {
    pub applied_index: u64,
    /// Includes connection setup, if that was needed.
    pub round_trip: Duration,
    /// How far its clock is ahead of this node's, in microseconds, if reported.
    pub clock_offset_us: Option<i64>,
    /// The version of the library that it runs, if reported.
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

    /// Requests an early poll after a connection has closed.
    pub(crate) fn poll_soon(&self) {
        self.wake.notify_one();
    }
}

impl ClusterCore {
    /// The longest round trip in the last poll.
    pub fn longest_round_trip(&self) -> Duration {
        let answers = self.peers.answers.lock();
        answers.values().flatten().map(|answer| answer.round_trip).max().unwrap_or_default()
    }

    /// Pings all other members and stores their responses.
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

/// Polls the other members until the node stops.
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
