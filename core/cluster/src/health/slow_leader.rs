//! The task with which a slow leader hands over to a faster voter.
//!
//! Raft replaces only a leader that is silent. One whose disk hangs still sends heartbeats, but
//! applies and answers no write. Such a leader compares itself with the other voters, so a delay
//! that affects all of them causes no election. A transfer needs no write to the leader's disk.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::{self, InjectedBug};
use tracing::Instrument;

use crate::peers::Peers;
use crate::peers::problem::Vitals;
use crate::writes::Writes;
use quorumlite_consensus::HEARTBEAT;

/// A ping from a delayed leader makes an idle voter write to its disk. After this time, a disk that
/// has not finished no longer counts as fast.
const PROBE_TIME: Duration = Duration::from_millis(800);
/// How much later than a majority the leader may finish applying an entry.
const MAX_APPLY_DELAY: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub(crate) fn start(peers: &Arc<Peers>, writes: &Arc<Writes>) {
    let writes = Arc::downgrade(writes);
    let weak = Arc::downgrade(peers);
    let mut watch = peers.replica.consensus.leadership.watch_leader();
    let task = async move {
        // The applied index at the last check, if single writes were waiting then.
        let mut waited_at = None;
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
            // Only the log measures the disk, and a write can block on its database before it gets there.
            let vitals = peers.own_vitals();
            let has_writes = writes.upgrade().is_some_and(|writes| writes.executor.waiting() > 0);
            let is_stalled = has_writes && waited_at == Some(vitals.applied_index);
            if is_stalled && !InjectedBug::IgnoreStalledWrites.is_active() {
                consensus.probe_disk();
            }
            waited_at = has_writes.then_some(vitals.applied_index);
            if vitals.is_delayed() && !InjectedBug::SlowLeaderKeepsLeading.is_active() {
                hand_over(&peers).await;
            }
            drop(peers);
            // This shares the wake-ups of the heartbeats.
            env::sleep(env::coalesced_delay(HEARTBEAT)).await;
        }
    };
    env::spawn(task.in_current_span());
}

/// Transfers leadership if a majority of the voters stays faster than this node.
async fn hand_over(peers: &Peers) {
    let consensus = &peers.replica.consensus;
    // The probes are sent by the first poll, which may then wait for a member that is down.
    let began = env::now();
    // The first index that the majority had applied before this node, and when that was seen.
    let mut missing = None;
    let successor = loop {
        let majority = fast_majority(peers).await;
        let Some((successor, index)) = majority else { return env::sleep(PROBE_TIME).await };
        let own = peers.own_vitals();
        missing = [missing, Some((index, env::now()))]
            .into_iter()
            .flatten()
            .find(|(index, _)| *index > own.applied_index);
        if own.has_slow_disk() && env::since(began) >= PROBE_TIME
            || missing.is_some_and(|(_, since)| env::since(since) >= MAX_APPLY_DELAY)
        {
            break successor;
        }
        let is_running = consensus.leadership.is_leader() && peers.replica.stopped().is_none();
        if !is_running || missing.is_none() && own.has_fast_disk() {
            return;
        }
        // While a commit waits for its database file, the log is idle and would forget the delays.
        consensus.probe_disk();
        env::sleep(HEARTBEAT).await;
    };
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
    let voters = peers.replica.consensus.membership.voter_ids();
    let mut health = peers.health();
    let is_fast = |vitals: &Vitals| vitals.has_fast_disk() && vitals.applied_index >= own;
    let fast = |id: &String| {
        let answer = health.remove(id)?.filter(|it| !it.impaired && is_fast(&it.vitals))?;
        Some((answer.vitals.applied_index, id.clone()))
    };
    let mut fast: Vec<_> = voters.iter().filter_map(fast).collect();
    fast.sort_by(|a, b| b.cmp(a));
    let index = fast.get(voters.len() / 2)?.0;
    Some((fast.swap_remove(0).1, index))
}
