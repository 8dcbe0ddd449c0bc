//! [`Monitor`]: the task that collects the leader's faults, and acts on the decision about them.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::backoff::Backoff;
use quorumlite_base::env::{self, InjectedBug};
use tokio::sync::mpsc;

use super::Report;
use super::comparison::{Comparison, Verdict};
use super::decision::{Action, Fault, Voter, Voters, decide};
use crate::peers::Peers;
use crate::writes::Writes;

/// The pause after a comparison has found no fast majority, because each makes all disks sync.
const COMPARISON_PAUSE: Duration = Duration::from_millis(800);
/// How often a leader that avoids leadership looks for a successor.
const HANDOVER_PAUSE: Duration = Duration::from_secs(1);
/// The pauses between its handovers, if it keeps getting leadership back. A successor may have a
/// fault that this node cannot see.
const HANDOVER_BACKOFF: Backoff = Backoff::new(HANDOVER_PAUSE, Duration::from_secs(60));

pub(super) struct Monitor {
    peers: Arc<Peers>,
    writes: Weak<Writes>,
    symptoms: Symptoms,
    /// When this node has last handed over because it avoids leadership, and how many times it had
    /// done so shortly before.
    handovers: Option<(Instant, u32)>,
}

/// What the earlier checks have seen since this node began to lead.
#[derive(Default)]
struct Symptoms {
    /// The applied index at the last check, if single writes were waiting then.
    waited_at: Option<u64>,
    unusable_since: Option<Instant>,
    comparison: Option<Comparison>,
    /// When a comparison has last found no fast majority.
    shared_delay: Option<Instant>,
    /// When this node has last looked for a successor because it avoids leadership.
    last_search: Option<Instant>,
    /// The fault for which a handover was logged. That is repeated until it takes effect.
    logged_handover: Option<Fault>,
}

impl Monitor {
    pub(super) fn new(peers: &Arc<Peers>, writes: &Arc<Writes>) -> Monitor {
        Monitor {
            peers: peers.clone(),
            writes: Arc::downgrade(writes),
            symptoms: Symptoms::default(),
            handovers: None,
        }
    }

    /// Checks the leader with each heartbeat and after each report, until Raft stops.
    pub(super) async fn run(mut self, mut reports: mpsc::UnboundedReceiver<Report>) {
        let replica = self.peers.replica.clone();
        let heartbeat = replica.consensus.timing().heartbeat();
        let mut watch = replica.consensus.leadership.watch_leader();
        while replica.stopped().is_none() {
            let was_leading = replica.leads_other_voters();
            let report = tokio::select! {
                biased;
                Some(report) = reports.recv() => Some(report),
                // This shares the wake-ups of the heartbeats.
                () = env::sleep(env::coalesced_delay(heartbeat)), if was_leading => None,
                is_running = watch.state_changed(), if !was_leading => {
                    if !is_running {
                        return;
                    }
                    None
                }
            };
            if replica.leads_other_voters() {
                self.check(report.as_ref().map(|report| report.fault)).await;
            } else {
                self.symptoms = Symptoms::default();
            }
        }
    }

    async fn check(&mut self, reported: Option<Fault>) {
        let vitals = self.peers.own_vitals();
        self.probe_disk_if_stalled(vitals.applied_index);
        if vitals.is_delayed() {
            self.begin_comparison();
        }
        let mut faults = Vec::from_iter(reported);
        if self.stays_unusable() {
            faults.push(Fault::UnusableDatabase);
        }
        if self.is_handover_due() {
            faults.push(Fault::AvoidsLeadership);
        }
        if faults.is_empty() && self.symptoms.comparison.is_none() {
            return;
        }

        // Lost packets can stall the pings too, and their remedy does not depend on the answers.
        if reported != Some(Fault::LosesLargePackets) {
            self.peers.poll_all().await;
        }
        let voters = self.voters(vitals.applied_index);
        if self.proves_slow(&voters) {
            faults.push(Fault::Slow);
        }
        if let Some((fault, action)) = decide(&faults, &voters) {
            self.act(fault, action).await;
        }
    }

    /// The health of the voters at the last poll.
    fn voters(&self, leader_index: u64) -> Voters {
        let voter_ids = self.peers.replica.consensus.membership.voter_ids();
        let count = voter_ids.len();
        let mut others = Vec::new();
        for node_id in voter_ids {
            let Some(answer) = self.peers.answer(&node_id) else { continue };
            others.push(Voter {
                node_id,
                applied_index: answer.applied_index,
                writable_bytes: answer.writable_bytes,
                has_fast_disk: answer.vitals.has_fast_disk(),
                has_unusable_database: answer.has_unusable_database,
                is_impaired: answer.impaired,
                is_unfit: answer.is_unfit,
                avoids_leadership: answer.avoids_leadership,
            });
        }
        Voters { count, leader_index, others }
    }

    /// Only the log measures the disk, and a write can block on its database before it gets there.
    fn probe_disk_if_stalled(&mut self, applied_index: u64) {
        let has_writes = self.writes.upgrade().is_some_and(|writes| writes.executor.waiting() > 0);
        let is_stalled = has_writes && self.symptoms.waited_at == Some(applied_index);
        if is_stalled && !InjectedBug::IgnoreStalledWrites.is_active() {
            self.peers.replica.consensus.probe_disk();
        }
        self.symptoms.waited_at = has_writes.then_some(applied_index);
    }

    /// Whether a database has been unusable at every check for a while.
    fn stays_unusable(&mut self) -> bool {
        if !self.peers.replica.has_file_fault() {
            self.symptoms.unusable_since = None;
            return false;
        }
        let since = *self.symptoms.unusable_since.get_or_insert_with(env::now);
        env::since(since) >= self.peers.replica.consensus.timing().unusable_time()
    }

    fn is_handover_due(&mut self) -> bool {
        let has_searched =
            self.symptoms.last_search.is_some_and(|at| env::since(at) < HANDOVER_PAUSE);
        let has_handed_over = self
            .handovers
            .is_some_and(|(at, earlier)| env::since(at) < HANDOVER_BACKOFF.pause(earlier));
        if !self.peers.avoids_leadership || has_searched || has_handed_over {
            return false;
        }
        self.symptoms.last_search = Some(env::now());
        true
    }

    fn record_handover(&mut self) {
        let recent =
            self.handovers.filter(|(at, _)| env::since(*at) < 2 * HANDOVER_BACKOFF.longest());
        let earlier = recent.map_or(0, |(_, earlier)| earlier.saturating_add(1));
        self.handovers = Some((env::now(), earlier));
    }

    /// Begins to compare this delayed leader with the other voters, unless it does so already.
    fn begin_comparison(&mut self) {
        let consensus = &self.peers.replica.consensus;
        // Of two voters, the other cannot commit without this one.
        let is_dispensable = consensus.membership.voter_ids().len() >= 3;
        let is_due = self.symptoms.shared_delay.is_none_or(|at| env::since(at) >= COMPARISON_PAUSE);
        if is_dispensable && is_due && !InjectedBug::SlowLeaderKeepsLeading.is_active() {
            let begin = || Comparison::begin(consensus.timing(), env::now());
            self.symptoms.comparison.get_or_insert_with(begin);
        }
    }

    /// Continues the comparison, if there is one. Returns whether this leader has lost it.
    fn proves_slow(&mut self, voters: &Voters) -> bool {
        let Some(mut comparison) = self.symptoms.comparison.take() else { return false };
        let Some(majority_index) = voters.fast_majority_index() else {
            self.symptoms.shared_delay = Some(env::now());
            return false;
        };
        let verdict = comparison.judge(&self.peers.own_vitals(), majority_index, env::now());
        if verdict == Verdict::Undecided {
            // While a commit waits for its file, the log is idle and would forget the delays.
            self.peers.replica.consensus.probe_disk();
            self.symptoms.comparison = Some(comparison);
        }
        verdict == Verdict::Slow
    }

    async fn act(&mut self, fault: Fault, action: Action) {
        let consensus = self.peers.replica.consensus.clone();
        let leadership = &consensus.leadership;
        match action {
            Action::Transfer(successor) => match leadership.transfer_leadership(&successor).await {
                Ok(()) if fault == Fault::AvoidsLeadership => {
                    self.record_handover();
                    tracing::info!(successor, "this leader hands over, because {fault}");
                }
                Ok(()) if self.symptoms.logged_handover == Some(fault) => {
                    tracing::debug!(successor, "this leader hands over again, because {fault}");
                }
                Ok(()) => {
                    self.symptoms.logged_handover = Some(fault);
                    tracing::warn!(successor, "this leader hands over, because {fault}");
                }
                Err(error) => tracing::debug!(%error, "this leader stays, although {fault}"),
            },
            Action::StepDown => {
                tracing::warn!("this leader steps down, because {fault}");
                leadership.step_down().await;
            }
            Action::Resign => {
                tracing::warn!("this leader resigns, because {fault}");
                leadership.resign().await;
            }
        }
    }
}
