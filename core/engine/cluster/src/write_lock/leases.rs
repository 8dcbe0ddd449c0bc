//! [`LeaseKeeper`]: gets, renews and releases this node's leases of write locks.
//!
//! One request lists all of them, so an idle node sends nothing, a lost request needs no special
//! care, and a new leader learns the leases from their holders. Members report to it at once, even
//! if they have none, since it grants nothing until then.
//!
//! The leader delays its answer until it has news. So while the node has leases, the answer to its
//! latest request causes the next one, which renews them.
//!
//! The requests may arrive while the answers do not, as when a grant with commits is too large for
//! the network. They would then renew a lease that the node cannot use. So a node whose answer is
//! overdue is **cut off**: it withdraws such leases, and asks again once it has an answer and has
//! caught up. The leader could not take them back as soon, since its grant may have arrived.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::sync::Mutex;

use super::inherited::Inheritance;
use super::lease_table::LeaseTable;
use super::lock::{Lock, STALL_TIME};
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
    /// The node had a lease, or waited for one, when it sent the latest request.
    has_leases: bool,
    /// Since when the node has waited without any answer.
    waits_since: Option<Instant>,
    /// An answer was overdue, and none has arrived since.
    is_cut_off: bool,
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
                () = env::sleep(STALL_TIME), if progress.has_leases => {
                    self.withdraw_if_cut_off(&mut progress) | self.tidy()
                }
            };
            if must_send {
                self.tidy();
                let mut request = self.request();
                progress.sent = request.sequence;
                progress.has_leases = !request.leases.is_empty();
                progress.waits_since.get_or_insert_with(env::now);
                if progress.is_cut_off {
                    request.leases.retain(|lease| lease.status() != LeaseStatus::Waiting);
                }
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
        if request.sequence == progress.sent {
            progress.waits_since = None;
        } else if response.is_ok() {
            progress.waits_since = progress.waits_since.map(|_| env::now());
        }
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
                if std::mem::take(&mut progress.is_cut_off) {
                    // A node that loses large packets does not catch up, and so loses no more grants.
                    self.locks.record_missed(response.index);
                    self.withdraw(Lock::awaits_lease);
                }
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

    /// Withdraws the leases that are of no use without an answer, if that is overdue. Returns
    /// whether there were any.
    fn withdraw_if_cut_off(&self, progress: &mut Progress) -> bool {
        if progress.is_cut_off {
            return self.withdraw(Lock::has_unused_expired_lease);
        }
        // This is well above the time for which the leader delays an answer.
        let patience =
            self.replica.consensus.timing().write_lease() / 2 + 2 * self.peers.longest_round_trip();
        progress.is_cut_off =
            progress.waits_since.is_some_and(|since| env::since(since) >= patience);
        progress.is_cut_off && self.withdraw(Lock::awaits_lease)
    }

    /// Gives up the leases of the locks that `matches` selects, and returns whether there were any. The next
    /// lease has another ID, so a late grant of this one has no effect.
    fn withdraw(&self, matches: impl Fn(&Lock) -> bool) -> bool {
        let mut has_withdrawn = false;
        for lock in self.locks.all().values_mut().filter(|lock| matches(lock)) {
            self.locks.give_up_lease(lock);
            self.locks.pass_on(lock);
            has_withdrawn = true;
        }
        has_withdrawn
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
