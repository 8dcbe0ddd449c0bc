//! The scrub: the leader marks a log index, at which every replica hashes its content. Each then
//! compares its hash with the others, and verifies its page checksums.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::role::Role;
use quorumlite_transport::Lane;
use tokio_util::task::TaskTracker;

use super::replica_check::ReplicaCheck;
use super::verdict::{Report, Verdict};
use crate::consensus::{MemberEntry, codec};
use crate::proto::{HashRequest, HashResponse, Method};

/// How long another replica may take to answer once.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A replica that has no hash yet is asked again after this pause.
const PAUSE: Duration = Duration::from_millis(250);
/// How long to wait for a replica that lags or does not answer.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// An overdue scrub waits this long after opening, and between checks whether this node leads.
const OVERDUE_DELAY: Duration = Duration::from_secs(60);

impl ReplicaCheck {
    /// Scrubs until a majority of the voters has the reference content, which may need repairs.
    /// Returns false at `deadline`. Leader only.
    ///
    /// # Errors
    /// `Unavailable` (`NOT_LEADER`), or the error that stopped this node.
    pub(crate) async fn scrub_now(&self, deadline: Instant) -> Result<bool> {
        let scrubs = async {
            while !self.scrub_once().await? {
                env::sleep(PAUSE).await;
            }
            Ok::<_, Error>(true)
        };
        env::timeout_at(deadline, scrubs).await.unwrap_or(Ok(false))
    }

    async fn scrub_once(&self) -> Result<bool> {
        let index = self.consensus.control.check_replicas().await?;
        Ok(self.has_reference(&self.hashes_at(index).await))
    }

    /// Whether a majority agrees with a member that has the active engine.
    fn has_reference(&self, reports: &[Report]) -> bool {
        reports.iter().any(|r| !r.is_foreign && self.judge(r, reports) == Verdict::Sound)
    }

    /// Every node stores the time of the last scrub, so restarts and elections do not postpone it.
    pub(super) async fn request_scrubs(&self, interval: Duration) {
        let mut left = Duration::ZERO;
        loop {
            env::sleep(left.max(interval.min(OVERDUE_DELAY))).await;
            if interval > OVERDUE_DELAY {
                let database = self.consensus.database().clone();
                let since = blocking::run(move || database.since_scrub()).await;
                left = interval.saturating_sub(since.unwrap_or_default());
            }
            if left.is_zero()
                && self.consensus.leadership.is_leader()
                && !self.consensus.database().health().get().is_paused()
            {
                match self.scrub_once().await {
                    Ok(_) if interval > OVERDUE_DELAY => left = interval,
                    Ok(_) => {}
                    Err(error) => tracing::debug!(%error, "a scrub was not started"),
                }
            }
        }
    }

    pub(super) async fn verify_pages(&self, tasks: &TaskTracker) {
        let mut latest = self.consensus.apply.hashes().latest();
        while latest.changed().await.is_ok() {
            let (database, cancel) = (self.consensus.database().clone(), Cancel::new());
            // Shutdown cancels the check, and waits until it has closed the files.
            let (_on_drop, token) = (cancel.on_drop(), tasks.token());
            let verified = blocking::run(move || {
                let _token = token;
                database.record_scrub();
                database.verify_pages(&cancel)
            });
            if let Ok(Err(error)) = verified.await {
                tracing::warn!(%error, "a scrub did not verify all pages");
                self.scrub_failures.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    pub(super) async fn compare_hashes(&self) {
        let hashes = self.consensus.apply.hashes();
        let mut latest = hashes.latest();
        while latest.changed().await.is_ok() {
            let index = *latest.borrow_and_update();
            let reports = self.hashes_at(index).await;
            // Check after the wait, since a repair discards the hash.
            if hashes.get(index).is_none() {
                self.scrub_failures.fetch_add(1, Ordering::Relaxed);
            } else if self.conclude("content hashes", index, &reports) == Verdict::Sound {
                self.checked_index.store(index, Ordering::Release);
            }
        }
    }

    /// Collects the hashes at `index`, including this node's, until no more can change a verdict.
    async fn hashes_at(&self, index: u64) -> Vec<Report> {
        let members = self.consensus.membership.members().into_iter();
        let mut asked: FuturesUnordered<_> = members.map(|m| self.hash_of(m, index)).collect();
        let mut reports: Vec<Report> = Vec::new();
        while let Some(report) = asked.next().await {
            reports.extend(report);
            let has_mine = reports.iter().any(|r| r.node_id == self.replica.node_id());
            if has_mine && self.has_reference(&reports) {
                break;
            }
        }
        reports
    }

    async fn hash_of(&self, member: MemberEntry, index: u64) -> Option<Report> {
        let mut active = env::now();
        while env::since(active) < START_TIMEOUT {
            match self.request_hash(&member, index).await {
                Some(answer) if answer.running => active = env::now(),
                Some(answer) if !answer.behind => {
                    return (!answer.hash.is_empty()).then_some(Report {
                        node_id: member.node_id,
                        is_voter: member.role == Role::Voter,
                        is_foreign: answer.foreign,
                        value: answer.hash,
                    });
                }
                _ => {}
            }
            env::sleep(PAUSE).await;
        }
        None
    }

    async fn request_hash(&self, member: &MemberEntry, index: u64) -> Option<HashResponse> {
        if member.node_id == self.replica.node_id() {
            return Some(self.consensus.apply.hashes().response(self.consensus.database(), index));
        }
        let (address, id) = (self.consensus.membership.address_of(member), member.node_id.as_str());
        let (method, body) = (Method::ReplicaHash as u32, codec::encode(&HashRequest { index }));
        let client = &self.replica.client;
        let call = client.call(&address, Some(id), Lane::Control, method, body, REQUEST_TIMEOUT);
        codec::decode(call.await.ok()?, "a replica's hash").ok()
    }
}
