//! [`LeaseKeeper`]: gets, renews and releases this node's leases of write locks.
//!
//! One request lists all of them, so an idle node sends nothing, a lost request needs no special
//! care, and a new leader learns the leases from their holders. Members report to it at once, even
//! if they have none, since it grants nothing until then.
//!
//! The leader delays its answer until it has news. So while the node has leases, the answer to its
//! latest request causes the next one, which renews them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::sync::Mutex;

use super::inherited::Inheritance;
use super::lease_table::LeaseTable;
use super::lock::STALL_TIME;
use super::locks::Locks;
use crate::codec;
use crate::peers::Peers;
use crate::proto::{DatabaseLease, LeaseStatus, LeasesRequest, LeasesResponse, Method, SizeLimits};
use crate::replica::Replica;
use crate::routing::leader::Router;

/// A lease is released after this long without a transaction, or at once beyond
/// [`MAX_IDLE_LEASES`].
const IDLE_TIME: Duration = Duration::from_secs(1);
const MAX_IDLE_LEASES: usize = 256;
/// A change does not wait for the answer to the previous request, unless this many are unanswered.
const MAX_IN_FLIGHT: usize = 8;
/// How long a node that closes waits for the leader to release its leases.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(200);

pub(crate) struct LeaseKeeper {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    locks: Arc<Locks>,
    lease_table: Arc<LeaseTable>,
    inheritance: Arc<Inheritance>,
    /// What the leader has sent with its last answer.
    leader_limits: Mutex<SizeLimits>,
}

/// How far the exchange with the leader has come.
#[derive(Default)]
struct Progress {
    /// The sequence number of the latest request.
    sent: u64,
    /// The sequence number of the latest request whose answer was accepted.
    accepted: u64,
    /// The latest request lists a lease.
    has_leases: bool,
}

/// A request that has ended.
struct Exchange {
    request: LeasesRequest,
    sent_at: Instant,
    response: Result<LeasesResponse>,
}

impl LeaseKeeper {
    pub(super) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        router: &Arc<Router>,
        locks: &Arc<Locks>,
        lease_table: &Arc<LeaseTable>,
        inheritance: Arc<Inheritance>,
    ) -> Arc<LeaseKeeper> {
        Arc::new(LeaseKeeper {
            replica: replica.clone(),
            peers: peers.clone(),
            router: router.clone(),
            locks: locks.clone(),
            lease_table: lease_table.clone(),
            inheritance,
            leader_limits: Mutex::default(),
        })
    }

    /// Identifies this run of the node in its leases.
    pub(crate) fn instance(&self) -> u64 {
        self.lease_table.instance
    }

    /// The limits of the leader, as far as this node knows them.
    pub(crate) fn size_limits(&self) -> SizeLimits {
        if self.locks.needs_lease { *self.leader_limits.lock() } else { self.replica.size_limits() }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        let mut in_flight = FuturesUnordered::new();
        let mut progress = Progress::default();
        let mut leader = self.replica.consensus.leadership.watch_leader();
        let is_member = self.locks.needs_lease && !self.replica.is_dial_out();
        if is_member {
            self.locks.leases_changed.notify_one();
        }
        loop {
            let has_room = in_flight.len() < MAX_IN_FLIGHT;
            let must_send = tokio::select! {
                biased;
                Some(exchange) = in_flight.next() => self.conclude(exchange, &mut progress).await,
                () = self.locks.leases_changed.notified(), if has_room => true,
                true = leader.state_changed(), if is_member && has_room => true,
                () = env::sleep(STALL_TIME), if progress.has_leases => self.tidy(),
            };
            if must_send {
                self.tidy();
                let request = self.request();
                progress.sent = request.sequence;
                progress.has_leases = !request.leases.is_empty();
                in_flight.push(self.exchange(request));
            }
        }
    }

    /// Spares the other nodes the wait for the leases of a node that closes.
    pub(crate) async fn release_all(&self) {
        let mut request = self.request();
        if !request.leases.is_empty() {
            request.leases.clear();
            _ = self.send(&request, env::now() + RELEASE_TIMEOUT).await;
        }
    }

    /// Lists the leases that this node has or waits for.
    fn request(&self) -> LeasesRequest {
        let hides_slowness =
            InjectedBug::RetryLockAtOnce.is_active() || InjectedBug::CatchUpWithLock.is_active();
        let is_slow = self.peers.is_slow_follower() && !hides_slowness;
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
            instance: self.instance(),
            sequence: self.locks.next_number(),
            index: self.replica.memory().read_lease.required().max(self.replica.store().applied()),
            leases: leases.collect(),
            is_slow,
        }
    }

    async fn exchange(&self, request: LeasesRequest) -> Exchange {
        let sent_at = env::now();
        let deadline = sent_at + self.replica.consensus.timing().write_lease();
        let response = self.send(&request, deadline).await;
        Exchange { request, sent_at, response }
    }

    async fn send(&self, request: &LeasesRequest, deadline: Instant) -> Result<LeasesResponse> {
        let body = codec::encode(request);
        let local = || self.lease_table.handle(request);
        self.router.call_leader(deadline, Method::LeaseDatabases, body, local).await
    }

    /// Acts on the end of a request. Returns whether the leases must be renewed now.
    async fn conclude(&self, exchange: Exchange, progress: &mut Progress) -> bool {
        let Exchange { request, sent_at, response } = exchange;
        let must_renew = request.sequence == progress.sent && progress.has_leases;
        *self.locks.refusal.lock() = match &response {
            Err(error) if error.kind() == ErrorKind::Forbidden && progress.has_leases => {
                Some(error.clone())
            }
            _ => None,
        };
        match response {
            Ok(response) if request.sequence > progress.accepted => {
                progress.accepted = request.sequence;
                self.accept(&request, &response, sent_at);
            }
            Err(_) if must_renew => env::sleep(STALL_TIME).await,
            _ => {}
        }
        must_renew
    }

    /// Copies the leader's answer into the locks.
    fn accept(&self, request: &LeasesRequest, response: &LeasesResponse, sent_at: Instant) {
        *self.leader_limits.lock() = response.limits.unwrap_or_default();
        for (asked, status) in request.leases.iter().zip(response.statuses()) {
            self.locks.change(&asked.database, |lock| {
                let Some(lease) = lock.lease.as_mut().filter(|lease| lease.id == asked.id) else {
                    return;
                };
                let is_new_grant =
                    lease.status == LeaseStatus::Waiting && status != LeaseStatus::Waiting;
                lease.status = status;
                lease.expiry = sent_at + self.replica.consensus.timing().write_lease();
                if is_new_grant {
                    lease.granted = env::now();
                    lock.require(response.index);
                    self.inheritance.inherit(&asked.database, lock, response);
                }
            });
        }
    }

    /// Releases idle leases, and revokes the early locks for which other nodes wait. Returns
    /// whether it has released any.
    fn tidy(&self) -> bool {
        let mut all = self.locks.all();
        let count = all.len();
        all.retain(|_, lock| {
            // A leader still commits while its disk hangs, and its commits would win against the
            // next holder's.
            let is_stuck = self.replica.consensus.disk_hangs()
                && env::since(lock.progressed) >= 3 * STALL_TIME;
            if lock.is_recalled() && is_stuck {
                self.locks.give_up_lease(lock);
            } else if lock.is_recalled() {
                self.locks.revoke_early(lock);
                self.locks.pass_on(lock);
            }
            !lock.is_idle() || (count <= MAX_IDLE_LEASES && env::since(lock.progressed) < IDLE_TIME)
        });
        all.len() < count
    }
}
