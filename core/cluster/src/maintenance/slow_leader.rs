//! The task with which a slow leader hands over to a faster voter.
//!
//! Raft replaces only a leader that is silent. One whose disk hangs still sends heartbeats, but
//! applies and answers no write. Such a leader compares itself with the other voters, so a delay
//! that affects all of them causes no election. A transfer needs no write to the leader's disk.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use tracing::Instrument;

use crate::consensus::HEARTBEAT;
use crate::peers::Peers;
use crate::problem::Vitals;

/// A leader whose data is older than this asks the other voters how far they are.
const MAX_STALENESS: Duration = Duration::from_secs(1);
/// How much later than they it may finish applying an entry.
const MAX_APPLY_DELAY: Duration = Duration::from_secs(2);
/// The pause after a comparison.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Runs until the node stops.
pub(crate) fn start(peers: &Arc<Peers>) {
    let weak = Arc::downgrade(peers);
    let mut watch = peers.replica.consensus.leadership.watch_leader();
    let task = async move {
        while let Some(peers) = weak.upgrade().filter(|peers| peers.replica.stopped().is_none()) {
            let consensus = &peers.replica.consensus;
            // Of two voters, the other cannot commit without this one.
            if !consensus.leadership.is_leader() || consensus.membership.voter_ids().len() < 3 {
                drop(peers);
                if !watch.state_changed().await {
                    return;
                }
                continue;
            }
            let own = peers.own_vitals();
            let is_slow = own.has_slow_disk() || own.staleness >= MAX_STALENESS;
            if is_slow && !InjectedBug::SlowLeaderKeepsLeading.is_active() {
                hand_over(&peers).await;
            }
            drop(peers);
            // While all is well, this shares the wake-ups of the heartbeats.
            env::sleep(env::coalesced_delay(if is_slow { RETRY_INTERVAL } else { HEARTBEAT }))
                .await;
        }
    };
    env::spawn(task.in_current_span());
}

/// Transfers leadership if a majority of the voters is faster than this node.
async fn hand_over(peers: &Peers) {
    let (replica, consensus) = (&peers.replica, &peers.replica.consensus);
    let Some((successor, index)) = fast_majority(peers).await else { return };
    let mut applied = consensus.apply.applied();
    let deadline = env::now() + MAX_APPLY_DELAY;
    while !peers.own_vitals().has_slow_disk() && env::now() < deadline {
        if *applied.borrow_and_update() >= index {
            return;
        }
        _ = env::timeout(HEARTBEAT, applied.changed()).await;
        if replica.stopped().is_some() {
            return;
        }
    }
    match consensus.leadership.transfer_leadership(&successor).await {
        Ok(()) => tracing::warn!(successor, "this leader is slower than the other voters"),
        Err(error) => tracing::debug!(%error, "a slow leader did not transfer leadership"),
    }
}

/// If other voters with fast disks and no less data form a majority: the most advanced of them,
/// and the index that the majority has applied.
async fn fast_majority(peers: &Peers) -> Option<(String, u64)> {
    let own = peers.own_vitals().applied_index;
    peers.poll_all().await;
    let (voters, mut health) = (peers.replica.consensus.membership.voter_ids(), peers.health());
    let is_fast = |vitals: &Vitals| vitals.has_fast_disk() && vitals.applied_index >= own;
    let fast = |id: &String| {
        let answer = health.remove(id)?.filter(|it| !it.is_damaged && is_fast(&it.vitals))?;
        Some((answer.vitals.applied_index, id.clone()))
    };
    let mut fast: Vec<_> = voters.iter().filter_map(fast).collect();
    fast.sort_by(|a, b| b.cmp(a));
    let index = fast.get(voters.len() / 2)?.0;
    Some((fast.swap_remove(0).1, index))
}
