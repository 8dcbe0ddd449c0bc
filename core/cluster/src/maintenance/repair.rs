//! Takes pages from another member while this replica is damaged or skips its backlog.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_sqlite::Condition;

use super::replica_check::{ReplicaCheck, Survey};
use super::verdict::Verdict;
use crate::consensus::MemberEntry;

/// The bounds of the pause between attempts. It also grows after successful ones, which a
/// determinism bug would repeat.
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// How long a donor may take to pin an image, for a repair and for skipping a backlog.
const REPAIR_WAIT: Duration = Duration::from_secs(3600);
const BACKLOG_WAIT: Duration = Duration::from_secs(3);
/// A donor that has sent nothing for this long must answer a ping.
const DONOR_TIMEOUT: Duration = Duration::from_secs(5);

const NO_DONOR: &str = "no majority of the voters is healthy and reachable, so nothing is overwritten. Start any \
     missing voters, or restore a backup. retry_apply() lifts the quarantine so that data can be \
     saved";

fn needs_pages(condition: &Condition) -> bool {
    condition.damage.is_some() || condition.skips_backlog
}

impl ReplicaCheck {
    /// See `Status::damage`.
    pub(super) fn damage(&self) -> Option<String> {
        let evidence = self.consensus.database().health().get().damage?;
        Some(match self.repair_error.lock().as_deref() {
            Some(reason) => format!("{evidence}. It is not repaired yet: {reason}"),
            None => format!("{evidence}. It is being repaired"),
        })
    }

    pub(super) async fn repair_when_needed(&self) {
        let health = self.consensus.database().health();
        let mut condition = health.watch();
        let (mut attempts, mut next) = (0_u32, env::now());
        while condition.wait_for(needs_pages).await.is_ok() {
            if health.check_sound().is_ok() {
                if let Err(reason) = self.take_pages(0, BACKLOG_WAIT).await {
                    tracing::info!("applying the backlog instead of fetching pages: {reason}");
                    health.update(|condition| condition.skips_backlog = false);
                }
                continue;
            }
            self.observer.observe();
            if self.consensus.leadership.is_leader() {
                // The pings show which successors are quarantined too.
                self.survey().await;
                self.consensus.leadership.step_down().await;
            }
            if env::now() > next + MAX_BACKOFF {
                attempts = 0;
            }
            env::sleep_until(next).await;
            if !InjectedBug::NeverRepair.is_active() {
                let error = self.take_pages(attempts as usize, REPAIR_WAIT).await.err();
                *self.repair_error.lock() = error.filter(|_| health.check_sound().is_err());
            }
            next = env::now() + MAX_BACKOFF.min(MIN_BACKOFF * 2_u32.saturating_pow(attempts));
            attempts += 1;
        }
    }

    /// Makes one attempt. Successive values of `attempt` choose different donors.
    async fn take_pages(&self, attempt: usize, wait: Duration) -> Result<(), String> {
        let (database, mut survey) = (self.consensus.database(), self.survey().await);
        let is_sound = database.health().check_sound().is_ok();
        let donors = self.donors(&survey, is_sound).await;
        database.health().set_repairable(!is_sound && !donors.is_empty());
        if donors.is_empty() {
            return Err(NO_DONOR.to_owned());
        }
        let applied = database.applied_index();
        survey.retain(|(m, pong)| donors.contains(&m.node_id) && pong.applied_index >= applied);
        if survey.is_empty() {
            return Err(format!("no healthy member has applied log index {applied} yet"));
        }
        let (donor, pong) = &survey[attempt % survey.len()];
        let taken =
            self.consensus.take_pages(donor, pong.applied_index, wait, self.abandoned(donor));
        taken.await.map_err(|e| format!("fetching pages from {} failed: {e}", donor.node_id))
    }

    /// The IDs of the members whose database may replace this one.
    async fn donors(&self, survey: &Survey, is_sound: bool) -> Vec<String> {
        let is_foreign = self.consensus.database().is_foreign();
        for (_, pong) in survey {
            let reports = self.digests_at(survey, pong.applied_index).await;
            // Digests do not cover every stored value, so foreign donors are a last resort.
            let accepts_foreign =
                (is_foreign || !is_sound) && reports.iter().all(|report| report.is_foreign);
            let candidates = reports.iter().filter(|report| accepts_foreign || !report.is_foreign);
            let donors = candidates.filter(|report| match self.judge(report, &reports) {
                Verdict::Sound => true,
                // A replica that only lags needs no more evidence than for a Raft snapshot.
                Verdict::Unconfirmed => is_sound || is_foreign,
                Verdict::Damaged | Verdict::Split => false,
            });
            let donors: Vec<_> = donors.map(|report| report.node_id.clone()).collect();
            if !donors.is_empty() {
                return donors;
            }
        }
        Vec::new()
    }

    /// Returns when the pages are no longer needed, or `donor` has become unreachable.
    async fn abandoned(&self, donor: &MemberEntry) -> Error {
        let mut condition = self.consensus.database().health().watch();
        let progress = || self.consensus.service.snapshot_progress();
        let reason = loop {
            let before = progress();
            if env::timeout(DONOR_TIMEOUT, condition.wait_for(|c| !needs_pages(c))).await.is_ok() {
                break "the pages are no longer needed";
            }
            if progress() == before && !self.peers.is_reachable(donor).await {
                break "it does not respond";
            }
        };
        Error::new(ErrorKind::Unavailable, "SNAPSHOT_NOT_READY", reason)
    }
}
