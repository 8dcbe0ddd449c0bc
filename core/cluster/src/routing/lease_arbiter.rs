//! [`LeaseArbiter`]: the leader's side of the write lock. It leases the lock to one node at a time
//! and admits single writes in between, first come first served.
//!
//! Leases are not in the log, so they cost no sync and do not wait for apply. A new leader asks the
//! members for the current lease before it admits anything.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorumlite_base::boxed::boxed;
use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::Result;
use quorumlite_base::sync::Mutex;
use quorumlite_transport::Lane;
use tokio::sync::{OnceCell, OwnedRwLockWriteGuard, RwLock, watch};
use tokio_util::sync::CancellationToken;

use super::lease::{LEASE_TIME, RENEW_INTERVAL};
use super::lock_queue::{Holder, LockQueue, Waiter, ago, locked};
use crate::consensus::{Admission, codec};
use crate::peers::Peers;
use crate::proto;
use crate::proto::Method;
use crate::replica::Replica;

/// A write stops waiting up to this long before its sender does, so that the sender learns that
/// nothing was proposed.
pub(super) const REPLY_TIME: Duration = Duration::from_millis(400);
/// How often the holder is announced, and how long members may take to answer, besides round trips.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(250);
/// The number of released leases that are remembered, so that late requests do not revive them.
const MAX_RELEASED: usize = 256;

pub(crate) struct LeaseArbiter {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    pub(crate) queue: LockQueue,
    term: Mutex<Arc<Term>>,
}

/// The write lock during one Raft term.
#[derive(Default)]
struct Term {
    number: u64,
    /// Set once the previous term's lease has been taken over.
    recovered: OnceCell<()>,
    order: Arc<RwLock<()>>,
    /// The number of leases and writes that wait for `order`.
    waiting: watch::Sender<usize>,
    leases: Mutex<Leases>,
}

#[derive(Default)]
struct Leases {
    live: BTreeMap<u64, Arc<Entry>>,
    released: VecDeque<u64>,
}

/// A lease that is granted or waits for its turn.
struct Entry {
    holder: Mutex<Holder>,
    renewed: Mutex<Instant>,
    /// A renewal is waiting for its answer.
    is_renewing: AtomicBool,
    grant: watch::Sender<Grant>,
    ended: CancellationToken,
}

#[derive(Default)]
struct Grant {
    /// See [`proto::LeaseState::index`].
    index: u64,
    guard: Weak<OwnedRwLockWriteGuard<()>>,
}

impl LeaseArbiter {
    pub(crate) fn new(replica: &Arc<Replica>, peers: &Arc<Peers>) -> Arc<Self> {
        let (queue, term) = (LockQueue::new(replica), Mutex::default());
        Arc::new(Self { replica: replica.clone(), peers: peers.clone(), queue, term })
    }

    /// Waits until a write may be proposed, under `lease` or between leases.
    ///
    /// # Errors
    /// `NOT_LEADER`; `SQLITE_BUSY` before `deadline`, after which the sender may try again.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        lease: Option<&proto::Lease>,
        deadline: Instant,
    ) -> Result<Admission> {
        let term = self.current_term().await?;
        let entry = lease.and_then(|lease| self.entry(&term, lease));
        let at_once = match &entry {
            Some(entry) => entry.grant.borrow().guard.upgrade().map(Admission::Leased),
            None if InjectedBug::WriteThroughLock.is_active() => Some(Admission::Exempt),
            None => term.order.clone().try_read_owned().ok().map(Admission::Shared),
        };
        if let Some(admission) = at_once {
            return Ok(admission);
        }
        // Boxed, because every write creates this future.
        boxed(async move {
            let left = deadline.saturating_duration_since(env::now());
            let wait = left - REPLY_TIME.min(left / 4);
            tokio::select! {
                biased;
                admission = term.admit(entry) => Ok(admission),
                () = env::sleep(wait) => Err(locked(self.holder())),
                () = self.deposed(&term) => {
                    self.replica.consensus.leadership.check_leader().and(Err(locked(None)))
                }
            }
        })
        .await
    }

    /// Waits without a limit until no lease is granted.
    ///
    /// # Errors
    /// `NOT_LEADER`.
    pub(crate) async fn admit_eventually(self: &Arc<Self>) -> Result<Admission> {
        Ok(self.current_term().await?.admit(None).await)
    }

    /// Waits until all admitted writes are applied, and admits no more while the guard lives.
    ///
    /// # Errors
    /// `NOT_LEADER`.
    pub(crate) async fn hold_writes(self: &Arc<Self>) -> Result<OwnedRwLockWriteGuard<()>> {
        let term = self.current_term().await?;
        Ok(term.wait(term.order.clone().write_owned()).await)
    }

    /// Requests or renews a lease, and waits briefly for its state to change. Dropping the future
    /// ends the lease, because it means that the node's connection has closed.
    ///
    /// # Errors
    /// `NOT_LEADER`.
    pub(crate) async fn renew(
        self: &Arc<Self>,
        request: proto::RenewRequest,
    ) -> Result<proto::LeaseState> {
        let term = self.current_term().await?;
        let Some(entry) = self.entry(&term, &request.lease.unwrap_or_default()) else {
            return Ok(proto::LeaseState::default());
        };
        *entry.renewed.lock() = env::now();
        entry.holder.lock().since = ago(request.held_ms);
        entry.is_renewing.store(true, Ordering::Relaxed);
        let disconnected = entry.ended.clone().drop_guard();
        let (mut grant, mut waiting) = (entry.grant.subscribe(), term.waiting.subscribe());
        let deadline = env::now() + RENEW_INTERVAL;
        loop {
            let index = grant.borrow().index;
            let state = proto::LeaseState { index, recalled: index > 0 && *waiting.borrow() > 0 };
            if state != request.known.unwrap_or_default() || env::now() >= deadline {
                disconnected.disarm();
                entry.is_renewing.store(false, Ordering::Relaxed);
                return Ok(state);
            }
            tokio::select! {
                biased;
                _ = grant.changed() => {}
                _ = waiting.changed() => {}
                () = env::sleep_until(deadline) => {}
            }
        }
    }

    /// Ends the leases of a node that closed a connection between two renewals. During a renewal
    /// only its own connection counts, so that another lane can close without harm.
    pub(crate) fn disconnected(&self, node_id: &str) {
        let term = self.term.lock().clone();
        for entry in term.leases.lock().live.values() {
            if !entry.is_renewing.load(Ordering::Relaxed) && entry.holder.lock().node_id == node_id
            {
                entry.ended.cancel();
            }
        }
    }

    /// Ends a lease, whether it was granted or not.
    pub(crate) fn release(&self, id: u64) {
        let term = self.term.lock().clone();
        let mut leases = term.leases.lock();
        if leases.released.len() == MAX_RELEASED {
            leases.released.pop_front();
        }
        leases.released.push_back(id);
        if let Some(entry) = leases.live.get(&id) {
            entry.ended.cancel();
        }
    }

    /// The holder of the write lock, as far as this node knows.
    pub(crate) fn holder(&self) -> Option<Holder> {
        let term = self.term.lock().clone();
        let leases = term.leases.lock();
        let granted = leases.live.values().find(|entry| entry.grant.borrow().index > 0);
        let holder = granted.map(|entry| entry.holder.lock().clone());
        drop(leases);
        holder
            .filter(|holder| holder.node_id != self.replica.node_id())
            .or_else(|| self.queue.holder())
    }

    /// The number of writers in this node's queue and, if it leads, in the cluster's queue.
    pub(crate) fn waiters(&self) -> usize {
        let in_cluster_queue = *self.term.lock().waiting.borrow();
        in_cluster_queue + *self.queue.waiting.borrow()
    }

    async fn current_term(self: &Arc<Self>) -> Result<Arc<Term>> {
        let leadership = &self.replica.consensus.leadership;
        leadership.check_leader()?;
        let term = {
            let (mut term, number) = (self.term.lock(), leadership.term());
            if term.number != number {
                *term = Arc::new(Term { number, ..Term::default() });
            }
            term.clone()
        };
        if !term.recovered.initialized() {
            boxed(term.recovered.get_or_init(|| self.recover(&term))).await;
        }
        Ok(term)
    }

    /// Continues the newest lease of an earlier term, if its node answers.
    async fn recover(self: &Arc<Self>, term: &Arc<Term>) {
        let leases = self.announce(None).await.into_iter().filter(|lease| lease.index > 0);
        if let Some(lease) = leases.max_by_key(|lease| lease.index) {
            self.entry(term, &lease);
        }
    }

    /// Tells all members who holds the lock, and returns their leases.
    async fn announce(&self, holder: Option<Holder>) -> Vec<proto::Lease> {
        let holder = holder.map_or_else(Default::default, |Holder { node_id, since }| {
            proto::LockHolder { node_id, held_ms: env::since(since).as_millis() as u64 }
        });
        let (membership, body) = (&self.replica.consensus.membership, &codec::encode(&holder));
        let timeout = ANNOUNCE_INTERVAL + 2 * self.peers.longest_round_trip();
        let ask = |member| async move {
            let (address, method) = (membership.address_of(&member), Method::AnnounceHolder as u32);
            let call = self.replica.client.call(
                &address,
                Some(&member.node_id),
                Lane::Control,
                method,
                body.clone(),
                timeout,
            );
            codec::decode(call.await.ok()?, "a lease").ok()
        };
        let leases = join_all(membership.others().map(ask)).await;
        leases.into_iter().flatten().chain([self.queue.announced(Default::default())]).collect()
    }

    /// Finds `lease`, or queues it if it is new or has expired. `None` if it was released.
    fn entry(self: &Arc<Self>, term: &Arc<Term>, lease: &proto::Lease) -> Option<Arc<Entry>> {
        let mut leases = term.leases.lock();
        if let Some(entry) = leases.live.get(&lease.id).filter(|entry| !entry.ended.is_cancelled())
        {
            return Some(entry.clone());
        }
        if leases.released.contains(&lease.id) {
            return None;
        }
        let entry = Arc::new(Entry {
            holder: Mutex::new(Holder { node_id: lease.node_id.clone(), since: env::now() }),
            renewed: Mutex::new(env::now()),
            is_renewing: AtomicBool::new(false),
            grant: watch::Sender::default(),
            ended: CancellationToken::new(),
        });
        leases.live.insert(lease.id, entry.clone());
        // Lock now if possible, so that no request overtakes a recovered lease.
        let guard = term.order.clone().try_write_owned().ok();
        self.replica.runtime.spawn(self.clone().serve(term.clone(), entry.clone(), guard));
        Some(entry)
    }

    /// Runs a lease from its request to its end.
    async fn serve(
        self: Arc<Self>,
        term: Arc<Term>,
        entry: Arc<Entry>,
        guard: Option<OwnedRwLockWriteGuard<()>>,
    ) {
        let mut is_announced = false;
        let hold = async {
            let guard = Arc::new(match guard {
                Some(guard) => guard,
                None => term.wait(term.order.clone().write_owned()).await,
            });
            // This term's writes were applied before they let go of the lock. Those of earlier
            // terms are applied once any entry of this term is.
            let consensus = &self.replica.consensus;
            let is_current = |_: &u64| consensus.database().applied_term() >= Some(term.number);
            if consensus.apply.applied().wait_for(is_current).await.is_err() {
                return;
            }
            let index = consensus.database().applied_index();
            entry.holder.lock().since = env::now();
            entry.grant.send_replace(Grant { index, guard: Arc::downgrade(&guard) });
            loop {
                env::sleep(ANNOUNCE_INTERVAL).await;
                is_announced = true;
                let holder = entry.holder.lock().clone();
                self.announce(Some(holder)).await;
            }
        };
        tokio::select! {
            biased;
            () = entry.ended.cancelled() => {}
            () = entry.expired(), if !InjectedBug::LeaseNeverExpires.is_active() => {}
            () = self.deposed(&term) => {}
            () = hold => {}
        }
        entry.ended.cancel();
        entry.grant.send_replace(Grant::default());
        term.leases.lock().live.retain(|_, other| !Arc::ptr_eq(other, &entry));
        if is_announced {
            self.announce(None).await;
        }
    }

    /// Returns when this node no longer leads in `term`.
    async fn deposed(&self, term: &Term) {
        let leadership = &self.replica.consensus.leadership;
        let mut watch = leadership.watch_leader();
        while leadership.is_leader() && leadership.term() == term.number {
            watch.changed(env::now() + LEASE_TIME).await;
        }
    }
}

impl Term {
    /// Waits for the grant of `lease`. Without one, or once it has ended, waits as a single write.
    async fn admit(&self, lease: Option<Arc<Entry>>) -> Admission {
        if let Some(entry) = lease {
            let mut grant = entry.grant.subscribe();
            _ = grant.wait_for(|grant| grant.index > 0 || entry.ended.is_cancelled()).await;
            if let Some(guard) = entry.grant.borrow().guard.upgrade() {
                return Admission::Leased(guard);
            }
        }
        Admission::Shared(self.wait(self.order.clone().read_owned()).await)
    }

    /// Awaits `turn`, and recalls the granted lease meanwhile.
    async fn wait<T>(&self, turn: impl Future<Output = T>) -> T {
        let _waiter = Waiter::new(&self.waiting);
        turn.await
    }
}

impl Entry {
    async fn expired(&self) {
        let end = || *self.renewed.lock() + LEASE_TIME;
        while env::now() < end() {
            env::sleep_until(end()).await;
        }
    }
}
