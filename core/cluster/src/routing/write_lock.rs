//! [`WriteGuard`]: one transaction's hold on the cluster's write lock.
//!
//! A transaction waits for its turn on this node ([`super::lock_queue`]), and then for the node's
//! [`super::lease`], unless the previous holder left one.
//!
//! The lock passes on as soon as a commit is queued. The next holder continues on the same
//! speculative snapshot, so many commits share one sync, and it depends on the outcome of its
//! predecessors (Graefe et al., "Controlled Lock Violation", SIGMOD 2013).
//!
//! A holder that sends no commit waits for its predecessors' outcome, because it may have read
//! their uncommitted writes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{Key, Locked, Snapshot, Step, WRITE_LOCK_FEATURE_VERSION};
use tokio::sync::{OwnedRwLockWriteGuard, oneshot};

use super::deadline::WaitLimits;
use super::leader::maybe_applied;
use super::lease::{Lease, LeaseStatus, Lineage, Outgoing, Overlay, Pipeline};
use super::lease_keeper;
use super::lock_delays::LockDelays;
use super::lock_queue::locked;
use super::request_id::{Caller, ExternalId};
use super::writes::{Writes, with_key_advice};
use crate::consensus::{codec, stopped_maybe_applied};
use crate::proto;
use crate::random::random_u64;

/// An older overlay is replaced by a new snapshot, so that it pins neither memory nor the WAL.
const MAX_OVERLAY_AGE: Duration = Duration::from_millis(100);
/// How long after its deadline a command waits for the keeper's more precise error.
const REPLY_GRACE: Duration = Duration::from_millis(50);

/// Dropping this releases the lock.
pub struct WriteGuard {
    writes: Arc<Writes>,
    lease: Lease,
    lineage: Lineage,
    /// The number of the lease's last command that the inherited overlay includes, or 0.
    predecessors: u64,
    chunks: u32,
    /// How long it waited for the lease.
    queued: Duration,
    _turn: OwnedRwLockWriteGuard<()>,
}

impl Writes {
    /// False while a member runs a build without the write lock, and on a device with a token.
    pub fn has_write_lock(&self) -> bool {
        let active = self.consensus.database().feature_version().load(Ordering::Acquire);
        active >= WRITE_LOCK_FEATURE_VERSION && self.replica.identity.token().is_none()
    }

    /// On a device with a token, waits for its earlier transactions. `None` after the busy timeout
    /// or the deadline: the caller may continue, because its commit is validated in any case.
    pub async fn device_turn(&self, limits: WaitLimits) -> Option<OwnedRwLockWriteGuard<()>> {
        let deadline = limits.busy_timeout.map_or(limits.deadline, |timeout| env::now() + timeout);
        env::timeout_at(deadline, self.arbiter.queue.device_order.clone().write_owned()).await.ok()
    }

    /// Whether a transaction is known to hold the write lock.
    pub fn is_locked(&self) -> bool {
        self.arbiter.holder().is_some()
    }

    /// Whether a writer on any node waits for this node's transactions.
    pub fn is_lock_wanted(&self) -> bool {
        self.arbiter.queue.is_wanted()
    }

    /// Waits for the write lock. Dropping the future gives up the place in the queue.
    ///
    /// Returns the previous holder's snapshot if possible. Otherwise this node has applied every
    /// earlier write, so a new snapshot is current.
    ///
    /// # Errors
    /// `Busy` (`SQLITE_BUSY`); `Unavailable` without a leader, or if this replica is damaged or out
    /// of space; the error that stopped this node.
    pub async fn lock(
        self: &Arc<Self>,
        mut limits: WaitLimits,
        may_inherit: bool,
    ) -> Result<(WriteGuard, Option<Arc<Snapshot>>)> {
        // A replica that is known to be unable to catch up does not ask for the lock at all.
        let health = self.consensus.database().health();
        let (mut condition, timeout) = (health.watch(), limits.deadline - env::now());
        let lock_deadline = limits.lock_deadline(env::now());
        loop {
            while !health.get().can_catch_up() {
                health.check_sound()?;
                self.replica.stopped().map_or(Ok(()), Err)?;
                let resumed = condition.wait_for(|now| now.can_catch_up());
                let is_late = env::timeout_at(limits.deadline, resumed).await.is_err();
                if is_late && health.get().is_full() {
                    let message = "this node's disk is full: free space, or use another node";
                    return Err(Error::new(ErrorKind::Unavailable, "SQLITE_FULL", message));
                } else if limits.long_running && !timeout.is_zero() {
                    // Fetching pages counts as applying.
                    limits.deadline = env::now() + timeout;
                } else if is_late {
                    return Err(self.arbiter.queue.timed_out());
                }
            }
            let acquired = tokio::select! {
                biased;
                acquired = self.acquire(limits, may_inherit) => acquired?,
                _ = condition.wait_for(|now| !now.can_catch_up()) => continue,
            };
            if let Some(acquired) = acquired {
                return Ok(acquired);
            }
            boxed(self.arbiter.queue.wait_to_request(lock_deadline, limits.long_running)).await?;
            let left = lock_deadline.saturating_duration_since(env::now());
            limits.busy_timeout = limits.busy_timeout.map(|busy_timeout| busy_timeout.min(left));
            limits.deadline =
                env::now() + if limits.long_running { timeout } else { timeout.min(left) };
        }
    }

    /// Returns `None` if this node is too far behind to use the lock: see [`LockDelays`].
    async fn acquire(
        self: &Arc<Self>,
        mut limits: WaitLimits,
        may_inherit: bool,
    ) -> Result<Option<(WriteGuard, Option<Arc<Snapshot>>)>> {
        let (queue, start) = (&self.arbiter.queue, env::now());
        let (timeout, lock_deadline) = (limits.deadline - start, limits.lock_deadline(start));
        let turn = queue.exclude(limits).await?;
        // A long wait in the queue must leave time for a failover.
        limits.deadline = lock_deadline.min(env::now() + timeout);
        let lease = queue.state.lock().lease.take();
        let lease = match lease.filter(|lease| lease.state.admits_more()) {
            Some(lease) => lease,
            None if queue.may_request() => lease_keeper::start(self)?,
            None => return Ok(None),
        };
        let requested = env::now();
        queue.state.lock().lease = Some(lease.clone());
        let mut status = lease.state.status.subscribe();
        let is_decided = |status: &LeaseStatus| status.grant.is_some() || status.is_broken;
        if env::timeout_at(limits.deadline, status.wait_for(is_decided)).await.is_err()
            && self.consensus.leadership.leader().is_some()
        {
            _ = env::timeout_at(lock_deadline, status.wait_for(is_decided)).await;
        }
        if status.borrow().grant.is_none() {
            let error = status.borrow().error.clone();
            return Err(error.unwrap_or_else(|| match self.arbiter.holder() {
                None => queue.timed_out(),
                holder => locked(holder),
            }));
        }
        let lineage = Lineage { shared_since: None, root: 0, versions: 0..=0 };
        let mut guard = WriteGuard {
            writes: self.clone(),
            lease,
            lineage,
            predecessors: 0,
            chunks: 0,
            queued: env::since(requested),
            _turn: turn,
        };
        let overlay = guard.lease.state.overlay.lock().take();
        let inherited = overlay.filter(|_| may_inherit).and_then(|overlay| guard.inherit(overlay));
        let limits = WaitLimits { deadline: env::now() + timeout, ..limits };
        if inherited.is_none() && !boxed(guard.catch_up(limits)).await? {
            let _lease = queue.state.lock().lease.take();
            return Ok(None);
        }
        queue.state.lock().held =
            Some((env::now(), *guard.lease.state.ready.get_or_init(env::now)));
        Ok(Some((guard, inherited)))
    }
}

impl WriteGuard {
    /// Continues on the previous holder's snapshot, if it includes all that this node has applied.
    fn inherit(&mut self, Overlay { snapshot, mut lineage }: Overlay) -> Option<Arc<Snapshot>> {
        let database = self.writes.consensus.database();
        let is_usable = env::since(*lineage.shared_since.get_or_insert_with(env::now))
            < MAX_OVERLAY_AGE
            && lineage.contains(database.data_version())
            && database.last_claim_index() <= snapshot.index()
            && !database.readers().wants_snapshots_released();
        is_usable.then(|| {
            (self.lineage, self.predecessors) = (lineage, self.lease.state.pipeline.borrow().sent);
            snapshot
        })
    }

    /// Starts a new lineage on the current data. Returns false if that is not applied in time.
    async fn catch_up(&mut self, limits: WaitLimits) -> Result<bool> {
        let Some(root) = self.wait_for_earlier_writes(limits, true).await? else {
            return Ok(false);
        };
        // The top bit sets these apart from the versions of other writes.
        let first = 1 << 63 | random_u64()? >> 2;
        self.lineage = Lineage { shared_since: None, root, versions: first..=first };
        Ok(true)
    }

    /// Waits until this node has applied every earlier write.
    ///
    /// # Errors
    /// As [`Writes::lock`]; `Timeout` if this node does not catch up.
    pub async fn wait_applied(&self, limits: WaitLimits) -> Result<()> {
        self.wait_for_earlier_writes(limits, false).await.map(drop)
    }

    /// Returns the data version, or `None` if it `may_give_up` and other nodes have waited too long.
    async fn wait_for_earlier_writes(
        &self,
        limits: WaitLimits,
        may_give_up: bool,
    ) -> Result<Option<u64>> {
        let Writes { replica, consensus, arbiter, .. } = &*self.writes;
        let mut pipeline = self.lease.state.pipeline.subscribe();
        let timeout = limits.deadline - env::now();
        let drained = pipeline.wait_for(|pipeline| pipeline.answered == pipeline.sent);
        if env::timeout_at(limits.lock_deadline(env::now()), drained).await.is_err() {
            return Err(consensus
                .leadership
                .leader()
                .map_or_else(|| replica.no_leader(), |_| locked(None)));
        }
        let granted = self.lease.state.status.borrow().grant.map_or(0, |(index, _)| index);
        let index =
            granted.max(pipeline.borrow().index).max(consensus.database().last_claim_index());
        let applied = async {
            match limits.long_running {
                true => replica.wait_while_applying(index, timeout).await,
                false => replica.wait_applied(index, env::now() + timeout).await,
            }
        };
        let mut recalled = None;
        let too_late = async {
            _ = self.lease.state.status.subscribe().wait_for(|status| status.is_recalled).await;
            recalled = Some(env::now());
            let gives_up = may_give_up && !InjectedBug::CatchUpWithLock.is_active();
            env::sleep(if gives_up { LockDelays::limit(self.queued) } else { env::FOREVER }).await;
        };
        let is_applied = tokio::select! {
            biased;
            applied = applied => applied.map(|()| true)?,
            () = too_late => false,
        };
        if let Some(recalled) = recalled {
            let delays = &mut arbiter.queue.state.lock().delays;
            delays.record(self.queued, env::since(recalled), env::now());
            delays.missed_index = index;
        }
        Ok(is_applied.then(|| consensus.database().data_version()))
    }

    /// The data version on which this transaction runs.
    pub fn base(&self) -> u64 {
        self.lineage.base()
    }

    /// Queues statements that take effect only with the commit. The future gives the log index.
    pub fn send_chunk(
        &mut self,
        statements: &[Statement],
        steps: &[Step],
        limits: WaitLimits,
    ) -> Boxed<'static, Result<u64>> {
        let locked =
            proto::Locked { chunk: codec::encode_chunk(statements, steps), ..self.locked() };
        self.chunks += 1;
        let command = proto::Command { locked: Some(locked), ..Default::default() };
        boxed(self.send(command, limits, None))
    }

    /// Queues the commit with the remaining statements. `used_steps` is the execution budget that
    /// the whole transaction used. The future gives the log index, and fails as
    /// [`Writes::execute`], or with `Conflict`.
    pub fn commit(
        &mut self,
        statements: &[Statement],
        steps: &[Step],
        key: Option<Key>,
        used_steps: u64,
        limits: WaitLimits,
        Caller { id, fence }: Caller,
    ) -> Boxed<'static, Result<u64>> {
        let command = proto::Command {
            locked: Some(proto::Locked { used_steps, ..self.locked() }),
            key: key.as_ref().map(codec::key_to_proto),
            fence,
            ..codec::statements_to_proto(statements, steps)
        };
        let versions = &mut self.lineage.versions;
        *versions = *versions.start()..=versions.end() + 1;
        let sent = self.send(command, limits, id);
        boxed(async move { sent.await.map_err(|error| with_key_advice(error, key.as_ref())) })
    }

    fn locked(&self) -> proto::Locked {
        let (base, version) = (self.base(), *self.lineage.versions.end());
        proto::Locked { base, version, chunks: self.chunks, ..Default::default() }
    }

    fn send(
        &self,
        command: proto::Command,
        limits: WaitLimits,
        id: Option<ExternalId>,
    ) -> impl Future<Output = Result<u64>> + use<> {
        let (reply, result) = oneshot::channel();
        self.lease.state.pipeline.send_modify(|pipeline| pipeline.sent += 1);
        _ = self.lease.outbox.send(Outgoing { command, id, limits, reply });
        async move {
            let result = match limits.long_running {
                true => result.await,
                // The keeper waits for the latest deadline in a group.
                false => env::timeout_at(limits.deadline + REPLY_GRACE, result)
                    .await
                    .map_err(|_| maybe_applied("the transaction was not committed in time"))?,
            };
            result.unwrap_or_else(|_| Err(stopped_maybe_applied(&Error::closed())))
        }
    }

    /// For a transaction that sends no commit: waits until the changes that it saw are committed,
    /// and returns their log index.
    ///
    /// # Errors
    /// `Conflict` if they failed, or their outcome is unknown at `deadline`.
    pub fn predecessors(&self, deadline: Instant) -> Boxed<'static, Result<u64>> {
        let (mut pipeline, last) = (self.lease.state.pipeline.subscribe(), self.predecessors);
        boxed(async move {
            _ = env::timeout_at(deadline, pipeline.wait_for(|now| now.answered >= last)).await;
            let Pipeline { answered, first_failure, index, .. } = *pipeline.borrow();
            let are_committed = answered >= last && first_failure.is_none_or(|first| first > last);
            if are_committed { Ok(index) } else { Err(Locked::conflict()) }
        })
    }

    /// Releases the lock. The next holder may continue on `snapshot`, all of whose changes must have
    /// been sent with [`WriteGuard::commit`].
    pub fn pass_on(self, snapshot: Arc<Snapshot>) {
        *self.lease.state.overlay.lock() =
            Some(Overlay { snapshot, lineage: self.lineage.clone() });
    }
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        let lease = &self.lease.state;
        lease.was_used.store(true, Ordering::Relaxed);
        let admits_more = lease.admits_more();
        let mut queue = self.writes.arbiter.queue.state.lock();
        queue.held = None;
        queue.lease.take_if(|_| !admits_more);
    }
}
