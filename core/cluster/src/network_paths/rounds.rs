//! The task that decides when to probe, and acts on the results.
//!
//! A round probes the suspects and all voters, because one path does not show which of its ends is at
//! fault. If a probe is late, the other members are asked for a round too, so that all of them know the
//! result at about the same time. A cluster whose requests are answered in time sends no probes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::role::Role;
use quorumlite_transport::Lane;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::NetworkPaths;
use super::probe::{Failure, Probe};
use crate::consensus::MemberEntry;
use crate::peers::Peers;

const CHECK_INTERVAL: Duration = Duration::from_millis(400);
/// A member is a suspect if it has answered no entry or write for this long, besides round trips.
const OVERDUE_TIME: Duration = Duration::from_millis(300);
/// The pause after a round is this many times as long as its fastest probe, to spare a slow link.
const PAUSE_FACTOR: u32 = 4;

/// Runs until `stop` is cancelled.
pub(crate) fn start(peers: &Arc<Peers>, tasks: &TaskTracker, stop: &CancellationToken) {
    let peers = peers.clone();
    let task = async move {
        while peers.replica.stopped().is_none() && !InjectedBug::IgnoreLostPackets.is_active() {
            let interval = env::coalesced_delay(CHECK_INTERVAL);
            _ = env::timeout(interval, peers.paths.has_request.notified()).await;
            peers.replica.client.resumed().await;
            check(&peers).await;
        }
    };
    env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(task).in_current_span());
}

/// Runs a round if there is a reason for one.
async fn check(peers: &Peers) {
    let paths = &peers.paths;
    let consensus = &peers.replica.consensus;
    // Only a node with its own evidence asks others, or they could keep asking each other.
    let mut own_suspects = paths.members_with(|path| path.has_lost_probe);
    let overdue = consensus.membership.others().filter(|member| is_overdue(peers, member));
    own_suspects.extend(overdue.map(|member| member.node_id));
    let mut suspects = std::mem::take(&mut *paths.requested.lock());
    suspects.extend(paths.members_with(|path| path.is_broken() || path.is_peer_isolated));
    suspects.extend(own_suspects.clone());
    if suspects.is_empty() {
        return;
    }

    let affected_before = paths.affected_members();
    let is_late = Notify::new();
    let ask_others = async {
        is_late.notified().await;
        paths.request_rounds(&own_suspects).await;
        std::future::pending().await
    };
    let fastest = tokio::select! {
        biased;
        fastest = paths.run_round(&suspects, &is_late) => fastest,
        never = ask_others, if !own_suspects.is_empty() => never,
    };
    if paths.affected_members() != affected_before {
        // The events follow from a poll.
        peers.poll_soon();
    }
    if paths.is_faulty() && consensus.leadership.is_leader_with_quorum() {
        tracing::warn!("this leader resigns, because its network loses large packets");
        consensus.leadership.resign().await;
    }
    env::sleep(fastest * PAUSE_FACTOR).await;
}

fn is_overdue(peers: &Peers, member: &MemberEntry) -> bool {
    let replica = &peers.replica;
    let address = replica.consensus.membership.address_of(member);
    let round_trip = peers.answer(&member.node_id).map_or(Duration::ZERO, |pong| pong.round_trip);
    peers.paths.is_connected(member)
        && replica.client.unanswered_for(&address, Lane::Data) >= OVERDUE_TIME + 2 * round_trip
}

impl NetworkPaths {
    /// Probes the `suspects` and the voters, and records all results at once. Returns the duration of the
    /// fastest successful probe, or zero.
    async fn run_round(&self, suspects: &BTreeSet<String>, is_late: &Notify) -> Duration {
        let others: Vec<_> = self.replica.consensus.membership.others().collect();
        let mut probes = Vec::new();
        for member in &others {
            if member.role == Role::Voter || suspects.contains(&member.node_id) {
                probes.push(async move {
                    // This also leaves out a member whose version has no probes.
                    let report = self.exchange_reports(member, Vec::new()).await?;
                    let result = Probe { paths: self, member, is_late }.run().await;
                    Some((member, report, result))
                });
            }
        }
        let results = join_all(probes).await;

        let connected = others.iter().filter(|member| self.is_connected(member));
        let connected: BTreeSet<_> = connected.map(|member| &member.node_id).collect();
        let mut durations = Vec::new();
        let mut paths = self.paths.lock();
        for (member, report, result) in results.into_iter().flatten() {
            let path = paths.entry(member.node_id.clone()).or_default();
            path.has_peer_lost_probe = report.has_lost_probe;
            match result {
                Ok(duration) => {
                    path.has_lost_probe = false;
                    durations.push(duration);
                }
                Err(Failure::Lost) => path.has_lost_probe = true,
                Err(Failure::Unreachable) => {}
            }
        }
        paths.retain(|id, _| connected.contains(id));
        durations.into_iter().min().unwrap_or_default()
    }

    /// Asks all other members for a round.
    async fn request_rounds(&self, suspects: &BTreeSet<String>) {
        let mut suspects = Vec::from_iter(suspects.iter().cloned());
        suspects.push(self.replica.node_id().to_owned());
        let others: Vec<_> = self.replica.consensus.membership.others().collect();
        let mut requests = Vec::new();
        for member in &others {
            requests.push(self.exchange_reports(member, suspects.clone()));
        }
        join_all(requests).await;
    }

    fn is_connected(&self, member: &MemberEntry) -> bool {
        let address = self.replica.consensus.membership.address_of(member);
        self.replica.client.is_connected(&address, Lane::Control)
    }
}
