//! [`SystemRepair`]: replaces a damaged system database with that of another member.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::backoff::Backoff;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::observer::Observer;
use super::resignation::{Fault, Resignation};
use crate::proto::PingResponse;
use quorumlite_consensus::{Consensus, MemberEntry};

/// The pause between attempts also grows after successful ones, which a bad disk would make
/// frequent.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));

pub(crate) struct SystemRepair {
    consensus: Arc<Consensus>,
    observer: Arc<Observer>,
    resignation: Resignation,
    /// Why the last attempt failed.
    error: Mutex<Option<String>>,
}

impl SystemRepair {
    pub(crate) fn new(
        consensus: &Arc<Consensus>,
        observer: &Arc<Observer>,
        resignation: &Resignation,
    ) -> Arc<SystemRepair> {
        Arc::new(SystemRepair {
            consensus: consensus.clone(),
            observer: observer.clone(),
            resignation: resignation.clone(),
            error: Mutex::default(),
        })
    }

    /// Repairs until the node stops.
    pub(crate) fn start(self: &Arc<Self>, tasks: &TaskTracker, stop: &CancellationToken) {
        let span = tracing::info_span!("cluster", node = self.consensus.node_id());
        let this = self.clone();
        let stop = stop.clone();
        let task = async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                _ = this.consensus.stopped() => {}
                () = Box::pin(this.repair_when_needed()) => {}
            }
        };
        env::spawn_tracked(tasks, task.instrument(span));
    }

    /// See `ProblemCode::Damaged`.
    pub(super) fn damage(&self) -> Option<String> {
        let evidence = self.consensus.system_database().health().get().damage?;
        Some(match self.error.lock().as_deref() {
            Some(reason) => format!("{evidence}. It is not repaired yet: {reason}"),
            None => format!("{evidence}. It is being repaired"),
        })
    }

    async fn repair_when_needed(&self) {
        let health = self.consensus.system_database().health();
        let mut condition = health.watch();
        let mut attempts = 0_u32;
        let mut next = env::now();
        while condition.wait_for(|now| now.damage.is_some()).await.is_ok() {
            self.observer.observe();
            if self.consensus.leadership.is_leader() {
                self.resignation.report(Fault::DamagedReplica).await;
            }
            if env::now() > next + BACKOFF.longest() {
                attempts = 0;
            }
            env::sleep_until(next).await;
            if !InjectedBug::NeverRepair.is_active() {
                let error = self.try_repair(attempts as usize).await.err();
                *self.error.lock() = error.filter(|_| health.check_sound().is_err());
            }
            next = env::now() + BACKOFF.pause(attempts);
            attempts += 1;
        }
    }

    /// Makes one attempt. Successive values of `attempt` choose different donors.
    async fn try_repair(&self, attempt: usize) -> Result<(), String> {
        let donors = self.donors().await;
        let Some((donor, pong)) = donors.get(attempt % donors.len().max(1)) else {
            let advice = "start the other members, or restore a backup";
            return Err(format!("no healthy member that is as recent has answered: {advice}"));
        };
        let repaired = self.consensus.repair_from(donor, pong.applied_index).await;
        repaired.map_err(|error| format!("fetching pages from {} failed: {error}", donor.node_id))
    }

    /// The other members that answer, are not quarantined, and have applied as much as this one.
    async fn donors(&self) -> Vec<(MemberEntry, PingResponse)> {
        let applied = self.consensus.system_database().applied_index();
        let asked = self.consensus.membership.others().map(|member| async move {
            let pong = self.observer.peers.ping_member(&member).await?;
            (!pong.damaged && pong.applied_index >= applied).then_some((member, pong))
        });
        join_all(asked).await.into_iter().flatten().collect()
    }
}
