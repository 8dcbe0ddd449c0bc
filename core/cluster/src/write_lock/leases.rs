//! Gets, renews and releases this node's leases of write locks.
//!
//! One request lists all of them, so an idle node sends nothing, a lost request needs no special care,
//! and a new leader learns the leases from their holders. Members report to it at once, even if they have
//! none, since it grants nothing until then.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ErrorKind, Result};

use super::locks::STALL_TIME;
use crate::codec;
use crate::databases::Databases;
use crate::proto::{DatabaseLease, LeaseStatus, LeasesRequest, LeasesResponse, Method};

/// A lease is released after this long without a transaction, or at once beyond [`MAX_IDLE_LEASES`].
const IDLE_TIME: Duration = Duration::from_secs(1);
const MAX_IDLE_LEASES: usize = 256;
/// A change does not wait for the answer to the previous request, unless this many are unanswered.
const MAX_IN_FLIGHT: usize = 8;
/// How long a node that closes waits for the leader to release its leases.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(200);

impl Databases {
    /// Runs until it is dropped.
    pub(crate) async fn keep_leases(self: &Arc<Self>) {
        let mut in_flight = FuturesUnordered::new();
        let mut sent = 0;
        let mut answered = 0;
        let mut has_leases = false;
        let mut leader = self.replica.consensus.leadership.watch_leader();
        let reports = self.locks.needs_lease && !self.replica.is_dial_out();
        if reports {
            self.locks.leases_changed.notify_one();
        }
        loop {
            let sends = tokio::select! {
                biased;
                Some((request, at, response)) = in_flight.next() => {
                    let LeasesRequest { sequence, .. } = request;
                    let response: Result<LeasesResponse> = response;
                    let refusal = response.as_ref().err().filter(|it| it.kind() == ErrorKind::Forbidden);
                    *self.locks.refusal.lock() = refusal.filter(|_| has_leases).cloned();
                    match response {
                        Ok(response) if sequence > answered => {
                            answered = sequence;
                            self.accept(request, &response, at);
                        }
                        Err(_) if sequence == sent && has_leases => env::sleep(STALL_TIME).await,
                        _ => {}
                    }
                    sequence == sent && has_leases
                }
                () = self.locks.leases_changed.notified(), if in_flight.len() < MAX_IN_FLIGHT => true,
                true = leader.state_changed(), if reports && in_flight.len() < MAX_IN_FLIGHT => true,
                () = env::sleep(STALL_TIME), if has_leases => self.tidy_leases(),
            };
            if sends {
                self.tidy_leases();
                let request = self.leases_request();
                sent = request.sequence;
                has_leases = !request.leases.is_empty();
                in_flight.push(async move {
                    let at = env::now();
                    let response = self
                        .send_leases(&request, at + self.replica.consensus.timing().write_lease())
                        .await;
                    (request, at, response)
                });
            }
        }
    }

    /// Spares the other nodes the wait for the leases of a node that closes.
    pub(crate) async fn release_leases(&self) {
        let mut request = self.leases_request();
        if !std::mem::take(&mut request.leases).is_empty() {
            _ = self.send_leases(&request, env::now() + RELEASE_TIMEOUT).await;
        }
    }

    async fn send_leases(
        &self,
        request: &LeasesRequest,
        deadline: Instant,
    ) -> Result<LeasesResponse> {
        let body = codec::encode(request);
        let local = || self.lease_table.handle(request);
        self.acknowledger.router.call_leader(deadline, Method::LeaseDatabases, body, local).await
    }

    fn leases_request(&self) -> LeasesRequest {
        let delays_others =
            InjectedBug::RetryLockAtOnce.is_active() || InjectedBug::CatchUpWithLock.is_active();
        let is_slow = self.peers.is_slow_follower() && !delays_others;
        if is_slow {
            // The other disks may have become slow too.
            self.peers.poll_soon();
        }
        let all = self.locks.all();
        let leases = all.iter().filter_map(|(name, lock)| {
            let lease = lock.lease.as_ref()?;
            Some(DatabaseLease {
                database: name.clone(),
                id: lease.id,
                status: lease.status as i32,
                is_ending: lease.is_ending,
            })
        });
        LeasesRequest {
            node_id: self.replica.node_id().to_owned(),
            instance: self.lease_table.instance,
            sequence: self.locks.next_number(),
            index: self.replica.memory().read_lease.required().max(self.store.applied()),
            leases: leases.collect(),
            is_slow,
        }
    }

    /// Takes over the leader's answer to a request that was sent `at` that time.
    fn accept(self: &Arc<Self>, request: LeasesRequest, response: &LeasesResponse, at: Instant) {
        *self.leader_limits.lock() = response.limits.unwrap_or_default();
        for (asked, status) in request.leases.into_iter().zip(response.statuses()) {
            self.locks.change(&asked.database, |lock| {
                let Some(lease) = lock.lease.as_mut().filter(|lease| lease.id == asked.id) else {
                    return;
                };
                let is_granted =
                    lease.status == LeaseStatus::Waiting && status != LeaseStatus::Waiting;
                if is_granted {
                    lease.granted = env::now();
                    lock.index = lock.index.max(response.index);
                }
                lease.status = status;
                lease.expiry = at + self.replica.consensus.timing().write_lease();
                if is_granted {
                    self.inherit(&asked.database, lock, response);
                }
            });
        }
    }

    /// Releases idle leases, and revokes the early locks for which other nodes wait. Returns whether it
    /// has released any.
    fn tidy_leases(&self) -> bool {
        let mut all = self.locks.all();
        let before = all.len();
        all.retain(|_, lock| {
            // A leader still commits while its disk hangs, and its commits would win against the next holder's.
            let is_stuck =
                self.replica.consensus.disk_hangs() && env::since(lock.moved.0) >= 3 * STALL_TIME;
            if lock.is_recalled() && is_stuck {
                lock.lease = None;
                self.locks.leases_changed.notify_one();
            } else if lock.is_recalled() {
                self.locks.revoke_early(lock);
                self.locks.pass_on(lock);
            }
            !lock.is_idle() || before <= MAX_IDLE_LEASES && env::since(lock.moved.0) < IDLE_TIME
        });
        all.len() < before
    }
}
