//! A round of probes, and the recording of its results.
//!
//! A round probes the suspects and all voters, because one path does not show which of its ends is
//! at fault. If a probe is late, the other members are asked for a round too, so that all of them
//! know the result at about the same time. A cluster whose requests are answered in time sends no
//! probes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::env;
use quorumlite_base::role::Role;
use quorumlite_transport::Lane;
use tokio::sync::Notify;

use super::NetworkPaths;
use super::probe::{Failure, Probe};
use crate::proto::PathReport;
use quorumlite_consensus::MemberEntry;

const LATE_REPORT_TIME: Duration = Duration::from_millis(400);

impl NetworkPaths {
    /// Returns when another member has asked for a round.
    pub(crate) async fn round_requested(&self) {
        self.has_request.notified().await;
    }

    /// Runs a round if any member is `overdue` or otherwise suspect, and then returns the duration
    /// of its fastest probe.
    pub(crate) async fn probe_suspects(&self, overdue: Vec<String>) -> Option<Duration> {
        // Only a node with its own evidence asks others, or they could keep asking each other.
        let mut own_suspects = self.members_with(|path| path.has_lost_probe);
        own_suspects.extend(overdue);
        let mut suspects = std::mem::take(&mut *self.requested.lock());
        suspects.extend(self.members_with(|path| path.is_broken() || path.is_peer_isolated));
        suspects.extend(own_suspects.clone());
        if suspects.is_empty() {
            return None;
        }

        let is_late = Notify::new();
        let ask_others = async {
            is_late.notified().await;
            self.request_rounds(&own_suspects).await;
            std::future::pending().await
        };
        tokio::select! {
            biased;
            fastest = self.run_round(&suspects, &is_late) => Some(fastest),
            never = ask_others, if !own_suspects.is_empty() => never,
        }
    }

    /// Probes the `suspects` and the voters, and records all results at once. Returns the duration
    /// of the fastest successful probe, or zero.
    async fn run_round(&self, suspects: &BTreeSet<String>, is_late: &Notify) -> Duration {
        let others: Vec<_> = self.replica.consensus.membership.others().collect();
        let mut connected = self.connected_members();
        let mut probes = Vec::new();
        for member in &others {
            if member.role == Role::Voter || suspects.contains(&member.node_id) {
                probes.push(async move {
                    // This also leaves out a member whose version has no probes.
                    let report = self.first_report(member, is_late).await?;
                    let result = Probe { paths: self, member, is_late }.run().await;
                    Some((member, report, result))
                });
            }
        }
        let results = join_all(probes).await;

        // A lost packet stalls its connection until that is closed, which must not count as a
        // repair.
        connected.extend(self.connected_members());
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

    /// Exchanges reports before a probe. A lost grant of the write lock stalls the connection that
    /// they use, so that only the other members can probe. A late report therefore counts as a late
    /// probe.
    async fn first_report(&self, member: &MemberEntry, is_late: &Notify) -> Option<PathReport> {
        let notify_when_late = async {
            env::sleep(LATE_REPORT_TIME).await;
            is_late.notify_one();
            std::future::pending().await
        };
        tokio::select! {
            biased;
            report = self.exchange_reports(member, Vec::new()) => report,
            never = notify_when_late => never,
        }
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

    fn connected_members(&self) -> BTreeSet<String> {
        let others = self.replica.consensus.membership.others();
        others.filter(|member| self.is_connected(member)).map(|member| member.node_id).collect()
    }

    pub(crate) fn is_connected(&self, member: &MemberEntry) -> bool {
        let address = self.replica.consensus.membership.address_of(member);
        self.replica.client.is_connected(&address, Lane::Control)
    }
}
