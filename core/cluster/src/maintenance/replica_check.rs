//! [`ReplicaCheck`]: compares this replica's result digest with those of the other members.
//!
//! A node judges only itself, so the leader's opinion has no extra weight. `scrub.rs` compares the
//! content in the same way, and `repair.rs` replaces a replica that was found damaged.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::env;
use quorumlite_base::role::Role;
use quorumlite_base::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::observer::Observer;
use super::verdict::{Report, Verdict, judge};
use crate::consensus::{Consensus, MemberEntry};
use crate::peers::Peers;
use crate::proto::PingResponse;
use crate::replica::Replica;

/// How long a member may take to reach the index being compared.
const DIGEST_WAIT: Duration = Duration::from_secs(1);
const DIGESTS: &str = "result digests";

/// The other members that answer and are not quarantined, by descending applied index.
pub(super) type Survey = [(MemberEntry, PingResponse)];

/// Compares, scrubs and repairs until the node stops. `interval` is the time between scrubs.
pub(crate) fn start(
    check: &Arc<ReplicaCheck>,
    interval: Duration,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) {
    let span = tracing::info_span!("cluster", node = check.replica.node_id());
    let (check, tracker, stop) = (check.clone(), tasks.clone(), stop.clone());
    let task = async move {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            _ = check.consensus.stopped() => {}
            () = Box::pin(check.repair_when_needed()) => {}
            () = Box::pin(check.compare_after_polls()) => {}
            () = Box::pin(check.request_scrubs(interval)) => {}
            () = Box::pin(check.compare_hashes()) => {}
            () = Box::pin(check.verify_pages(&tracker)) => {}
        }
    };
    env::spawn_tracked(tasks, task.instrument(span));
}

/// Detects and repairs damage to this replica.
pub(crate) struct ReplicaCheck {
    pub(super) consensus: Arc<Consensus>,
    pub(super) observer: Arc<Observer>,
    pub(super) peers: Arc<Peers>,
    pub(super) replica: Arc<Replica>,
    /// The latest index at which this replica had the content of a majority.
    pub(super) checked_index: AtomicU64,
    /// The hashes and page checks that did not finish.
    pub(super) scrub_failures: AtomicU64,
    /// Why the last attempt at a repair failed.
    pub(super) repair_error: Mutex<Option<String>>,
}

impl ReplicaCheck {
    pub(crate) fn new(replica: &Arc<Replica>, observer: &Arc<Observer>) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            observer: observer.clone(),
            peers: observer.peers.clone(),
            replica: replica.clone(),
            checked_index: AtomicU64::new(0),
            scrub_failures: AtomicU64::new(0),
            repair_error: Mutex::default(),
        })
    }

    /// Sends no further requests while the regular pings show equal digests.
    async fn compare_after_polls(&self) {
        let database = self.consensus.database();
        let mut polled = self.peers.polled.subscribe();
        while polled.changed().await.is_ok() {
            let answers = self.peers.health().into_values().flatten().filter(|a| a.digest != 0);
            let equal: Vec<Option<bool>> =
                answers.map(|a| Some(database.digest_at(a.applied_index)? == a.digest)).collect();
            let is_settled = equal.contains(&Some(true))
                && !equal.contains(&Some(false))
                && !self.observer.divergence.lock().contains_key(DIGESTS);
            if !is_settled && !equal.is_empty() && database.health().check_sound().is_ok() {
                self.compare_digests().await;
            }
        }
    }

    /// Compares at this node's applied index, or at an earlier one if the others lag.
    async fn compare_digests(&self) {
        let (database, survey) = (self.consensus.database(), self.survey().await);
        let mut indexes = vec![database.applied_index()];
        indexes.extend(survey.iter().map(|(_, pong)| pong.applied_index));
        indexes.dedup();
        for index in indexes {
            if database.digest_at(index).is_none() {
                continue;
            }
            let mut reports = self.digests_at(&survey, index).await;
            // Read it after the wait, since a repair may have replaced it.
            let Some(digest) = database.digest_at(index) else { continue };
            let node_id = self.replica.node_id().to_owned();
            let is_voter = self.consensus.membership.voter_ids().contains(&node_id);
            let (is_foreign, value) = (database.is_foreign(), format!("{digest:016x}"));
            reports.push(Report { node_id, is_voter, is_foreign, value });
            if self.conclude(DIGESTS, index, &reports) != Verdict::Unconfirmed {
                return;
            }
        }
    }

    /// Pings the other members; see [`Survey`].
    pub(super) async fn survey(&self) -> Vec<(MemberEntry, PingResponse)> {
        let asked = self.consensus.membership.others().map(|member| async move {
            let pong = self.peers.ping_member(&member).await?;
            (!pong.damaged).then_some((member, pong))
        });
        let mut survey: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        survey.sort_by_key(|(_, pong)| Reverse(pong.applied_index));
        survey
    }

    /// The digests at `index` of the members that know theirs.
    pub(super) async fn digests_at(&self, survey: &Survey, index: u64) -> Vec<Report> {
        let active = self.consensus.database().applied().engine.map(|engine| engine.id);
        let mut asked = Vec::new();
        for (member, pong) in survey {
            asked.push(async move {
                // All digests are 0 until a command has run at feature version 8.
                let is_known =
                    pong.applied_index == index || (pong.applied_index > index && pong.digest == 0);
                let digest = if is_known {
                    pong.digest
                } else {
                    let known = self.peers.digests(member, index, DIGEST_WAIT).await?;
                    known.digests.first().copied().filter(|_| known.first == index)?
                };
                Some(Report {
                    node_id: member.node_id.clone(),
                    is_voter: member.role == Role::Voter,
                    is_foreign: active.is_some_and(|active| active != pong.engine),
                    value: format!("{digest:016x}"),
                })
            });
        }
        join_all(asked).await.into_iter().flatten().collect()
    }

    pub(super) fn judge(&self, report: &Report, reports: &[Report]) -> Verdict {
        judge(report, reports, self.consensus.membership.voter_ids().len())
    }

    /// Judges this node's own report and acts on the verdict. `what` names the values compared.
    pub(super) fn conclude(&self, what: &'static str, index: u64, reports: &[Report]) -> Verdict {
        let mine = reports.iter().find(|report| report.node_id == self.replica.node_id());
        let verdict = mine.map_or(Verdict::Unconfirmed, |mine| self.judge(mine, reports));
        let values: Vec<_> = reports.iter().map(|r| format!("{} {}", r.node_id, r.value)).collect();
        let evidence = format!("the {what} differ at log index {index}: {}", values.join(", "));
        let divergence = &self.observer.divergence;
        match verdict {
            Verdict::Unconfirmed => {}
            Verdict::Sound => _ = divergence.lock().remove(what),
            Verdict::Damaged => {
                divergence.lock().clear();
                self.consensus.database().health().report_damage(evidence);
            }
            Verdict::Split => {
                let text = format!(
                    "{evidence}. No majority of the voters agrees, so nothing is overwritten: start \
                     any missing voters, or back up each node and load the copy that you trust into \
                     a new cluster"
                );
                if divergence.lock().insert(what, text).is_none() {
                    tracing::error!(evidence, "replicas differ");
                }
            }
        }
        self.observer.observe();
        verdict
    }
}
