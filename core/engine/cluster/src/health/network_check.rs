//! The task that decides when to probe the network paths (`peers/network_paths`), and reports a
//! leader that loses large packets.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::{self, InjectedBug};
use quorumlite_transport::Lane;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::resignation::{Fault, Resignation};
use crate::peers::Peers;
use crate::write_lock::LeaseTable;
use quorumlite_consensus::MemberEntry;

const CHECK_INTERVAL: Duration = Duration::from_millis(400);
/// A member is a suspect if it has answered no entry, write or grant for this long, besides round
/// trips.
const OVERDUE_TIME: Duration = Duration::from_millis(300);
/// The pause after a round is this many times as long as a probe, to spare a slow link.
const PAUSE_FACTOR: u32 = 4;

/// Runs until `stop` is cancelled.
pub(crate) fn start(
    peers: &Arc<Peers>,
    leases: &Arc<LeaseTable>,
    resignation: &Resignation,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    let peers = peers.clone();
    let leases = leases.clone();
    let resignation = resignation.clone();
    let task = async move {
        let mut pauses = Pauses::default();
        while peers.replica.stopped().is_none() && !InjectedBug::IgnoreLostPackets.is_active() {
            let interval = env::coalesced_delay(CHECK_INTERVAL);
            _ = env::timeout(interval, peers.paths.round_requested()).await;
            peers.replica.client.resumed().await;
            let fastest_probe = check(&peers, &leases, &resignation).await;
            if let Some(pause) = pauses.after(fastest_probe) {
                env::sleep(pause).await;
            }
        }
    };
    env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(task).in_current_span());
}

/// Runs a round if there is a reason for one, and then returns the duration of its fastest probe.
async fn check(peers: &Peers, leases: &LeaseTable, resignation: &Resignation) -> Option<Duration> {
    let paths = &peers.paths;
    let consensus = &peers.replica.consensus;
    let overdue = consensus.membership.others().filter(|member| is_overdue(peers, leases, member));
    let overdue = overdue.map(|member| member.node_id).collect();
    let affected_before = paths.affected_members();
    let fastest = paths.probe_suspects(overdue).await?;
    if paths.affected_members() != affected_before {
        // The events follow from a poll.
        peers.poll_soon();
    }
    if paths.is_faulty() && consensus.leadership.is_leader_with_quorum() {
        resignation.report(Fault::LosesLargePackets).await;
    }
    Some(fastest)
}

fn is_overdue(peers: &Peers, leases: &LeaseTable, member: &MemberEntry) -> bool {
    let replica = &peers.replica;
    let address = replica.consensus.membership.address_of(member);
    let round_trip = peers.answer(&member.node_id).map_or(Duration::ZERO, |pong| pong.round_trip);
    let unanswered = replica.client.unanswered_for(&address, Lane::Data);
    let waited = unanswered.max(leases.unconfirmed_for(&member.node_id));
    peers.paths.is_connected(member) && waited >= OVERDUE_TIME + 2 * round_trip
}

/// The pauses between rounds.
///
/// A link counts as slow only if two rounds in a row were. One probe also takes long if it is
/// retransmitted after a repair. During a pause for that, this node would keep reporting the probes
/// that were lost before the repair, and a sound leader could take itself for the faulty end.
#[derive(Default)]
struct Pauses {
    previous_probe: Option<Duration>,
}

impl Pauses {
    /// `fastest_probe` is `None` if the check has run no round.
    fn after(&mut self, fastest_probe: Option<Duration>) -> Option<Duration> {
        let previous_probe = std::mem::replace(&mut self.previous_probe, fastest_probe);
        Some(fastest_probe?.min(previous_probe?) * PAUSE_FACTOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_slow_rounds_in_a_row_cause_a_long_pause() {
        let fast = Duration::from_millis(10);
        let slow = Duration::from_secs(3);
        let mut pauses = Pauses::default();
        assert_eq!(pauses.after(Some(fast)), None);
        assert_eq!(pauses.after(Some(slow)), Some(fast * PAUSE_FACTOR));
        assert_eq!(pauses.after(Some(slow)), Some(slow * PAUSE_FACTOR));
        assert_eq!(pauses.after(None), None);
        assert_eq!(pauses.after(Some(slow)), None);
    }
}
