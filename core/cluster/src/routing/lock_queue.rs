//! [`LockQueue`]: orders this node's writers, first come first served. Transactions hold it
//! exclusively, and single writes share it.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, RwLockReadGuard, watch};

use super::deadline::WaitLimits;
use super::lease::{Lease, LeaseState};
use super::lock_delays::LockDelays;
use crate::proto;
use crate::replica::Replica;

/// How often a waiter checks its limits and shows that it is still waiting.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The lock counts as wanted for this long after such a check. A writer with a busy timeout of 0
/// never waits, but must displace an idle holder too.
const WANTED_FOR: Duration = Duration::from_millis(500);
/// The leader repeats an announcement several times within this period.
const ANNOUNCEMENT_TIME: Duration = Duration::from_secs(1);

/// The transaction that holds the write lock.
#[derive(Debug, Clone)]
pub(crate) struct Holder {
    pub node_id: String,
    pub since: Instant,
}

pub(crate) struct LockQueue {
    replica: Arc<Replica>,
    order: Arc<RwLock<()>>,
    /// Orders the transactions of a device, whose commits share `order`.
    pub(super) device_order: Arc<RwLock<()>>,
    /// The number of writers that wait for `order`.
    pub(super) waiting: watch::Sender<usize>,
    pub(super) state: Mutex<QueueState>,
}

#[derive(Default)]
pub(super) struct QueueState {
    /// The lease for the next transaction.
    pub lease: Option<Lease>,
    /// The lease that was granted last, until it is released.
    pub granted: Weak<LeaseState>,
    /// Since when a transaction of this node holds the lock, and since when they have followed
    /// each other without waiting for the cluster.
    pub held: Option<(Instant, Instant)>,
    /// The holder that the leader announced last, and when.
    announced: Option<(Holder, Instant)>,
    wanted: Option<Instant>,
    pub delays: LockDelays,
}

impl LockQueue {
    pub(crate) fn new(replica: &Arc<Replica>) -> LockQueue {
        LockQueue {
            replica: replica.clone(),
            order: Arc::default(),
            device_order: Arc::default(),
            waiting: watch::Sender::default(),
            state: Mutex::default(),
        }
    }

    /// Waits for this node's earlier transactions, on behalf of a single write. With a busy
    /// timeout, the wait does not count towards the deadline.
    ///
    /// # Errors
    /// `Busy` (`SQLITE_BUSY`), or the error that stopped this node.
    pub(super) async fn share(&self, limits: &mut WaitLimits) -> Result<RwLockReadGuard<'_, ()>> {
        let guard = match self.order.try_read() {
            Ok(guard) => guard,
            Err(_) => {
                let start = env::now();
                let guard = Box::pin(self.wait(self.order.read(), *limits)).await?;
                limits.deadline +=
                    limits.busy_timeout.map_or(Duration::ZERO, |_| env::since(start));
                guard
            }
        };
        // The leader admits the write once the lease has ended.
        let _lease = self.state.lock().lease.take();
        Ok(guard)
    }

    /// Waits for all earlier writers of this node. Fails as [`LockQueue::share`].
    pub(super) async fn exclude(&self, limits: WaitLimits) -> Result<OwnedRwLockWriteGuard<()>> {
        match self.order.clone().try_write_owned() {
            Ok(guard) => Ok(guard),
            Err(_) => self.wait(self.order.clone().write_owned(), limits).await,
        }
    }

    async fn wait<T>(&self, turn: impl Future<Output = T>, limits: WaitLimits) -> Result<T> {
        let (mut turn, start) = (pin!(turn), env::now());
        let _waiter = Waiter::new(&self.waiting);
        loop {
            // The busy timeout runs only while transactions of this node are the cause.
            let busy = self.state.lock().held.zip(limits.busy_timeout);
            let busy = busy.map(|((_, since), timeout)| since.max(start) + timeout);
            let deadline = busy.into_iter().fold(limits.lock_deadline(start), Instant::min);
            if let Ok(guard) =
                env::timeout_at(deadline.min(env::now() + CHECK_INTERVAL), &mut turn).await
            {
                return Ok(guard);
            }
            self.replica.check_running()?;
            self.state.lock().wanted = Some(env::now());
            if env::now() >= deadline {
                return Err(self.timed_out());
            }
        }
    }

    /// Why a wait for the write lock has not ended.
    pub(super) fn timed_out(&self) -> Error {
        match self.holder() {
            None if self.replica.consensus.leadership.leader().is_none() => {
                self.replica.no_leader()
            }
            holder => locked(holder),
        }
    }

    /// Stops offering `lease` to transactions, unless one holds the lock or waits for it.
    pub(super) fn retire_if_idle(&self, lease: &LeaseState) {
        if let Ok(_idle) = self.order.try_write() {
            let _lease = self.state.lock().lease.take_if(|current| current.state.id == lease.id);
        }
    }

    /// Whether a writer on any node waits for this node's holder, or one here has just given up.
    pub(super) fn is_wanted(&self) -> bool {
        let state = self.state.lock();
        let (wanted, granted) = (state.wanted, state.granted.upgrade());
        drop(state);
        wanted.is_some_and(|at| env::since(at) < WANTED_FOR)
            || granted.is_some_and(|lease| lease.status.borrow().is_recalled)
    }

    /// Whether this node may ask for a lease now: see [`LockDelays`].
    pub(super) fn may_request(&self) -> bool {
        let delays = self.state.lock().delays;
        InjectedBug::RetryLockAtOnce.is_active()
            || self.replica.consensus.database().applied_index() >= delays.missed_index
                && delays.pause(env::now()).is_zero()
    }

    /// Waits for [`LockQueue::may_request`]. A `long_running` caller also waits beyond `deadline`
    /// while this node applies the entries that it missed.
    ///
    /// # Errors
    /// `Busy` (`SQLITE_BUSY`) at `deadline`, or the error that stopped this node.
    pub(super) async fn wait_to_request(
        &self,
        deadline: Instant,
        long_running: bool,
    ) -> Result<()> {
        let consensus = &self.replica.consensus;
        let mut applied = consensus.apply.applied();
        while !self.may_request() {
            self.replica.check_running()?;
            let missed = self.state.lock().delays.missed_index;
            let was_behind = *applied.borrow() < missed;
            let is_applying = || *consensus.apply.queued_index().borrow() > *applied.borrow();
            if env::now() >= deadline
                && !(long_running && was_behind && is_applying() && !consensus.disk_hangs())
            {
                return Err(busy(
                    "this node is too far behind the others to take the write lock. Retry later \
                     or use another node; status() shows the problem",
                ));
            }
            let caught_up = async { applied.wait_for(|index| *index >= missed).await.is_ok() };
            tokio::select! {
                biased;
                true = caught_up, if was_behind => {}
                () = env::sleep(CHECK_INTERVAL) => {}
            }
        }
        Ok(())
    }

    /// This node's holder, or else the one that the leader has announced.
    pub(crate) fn holder(&self) -> Option<Holder> {
        let (state, me) = (self.state.lock(), self.replica.node_id());
        if let Some((since, _)) = state.held {
            return Some(Holder { node_id: me.to_owned(), since });
        }
        let (holder, at) = state.announced.clone()?;
        (holder.node_id != me && env::since(at) < ANNOUNCEMENT_TIME).then_some(holder)
    }

    /// Records the leader's announcement, and returns this node's lease, if it has one.
    pub(crate) fn announced(&self, holder: proto::LockHolder) -> proto::Lease {
        let holder = Holder { node_id: holder.node_id, since: ago(holder.held_ms) };
        let mut state = self.state.lock();
        state.announced = (!holder.node_id.is_empty()).then(|| (holder, env::now()));
        let granted = state.granted.upgrade();
        drop(state);
        granted.map(|lease| lease.to_proto(self.replica.node_id())).unwrap_or_default()
    }
}

/// Counts one waiting writer until it is dropped.
pub(super) struct Waiter<'a>(&'a watch::Sender<usize>);

impl<'a> Waiter<'a> {
    pub(super) fn new(count: &'a watch::Sender<usize>) -> Self {
        count.send_modify(|count| *count += 1);
        Waiter(count)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// The time `ms` milliseconds ago.
pub(super) fn ago(ms: u64) -> Instant {
    env::now().checked_sub(Duration::from_millis(ms)).unwrap_or_else(env::now)
}

/// The error after waiting too long for the write lock. Nothing was applied.
pub(super) fn locked(holder: Option<Holder>) -> Error {
    let cause = holder.map_or("earlier writes have not finished".to_owned(), |holder| {
        let seconds = env::since(holder.since).as_secs_f64();
        format!("node {:?} has held the write lock for {seconds:.1} s", holder.node_id)
    });
    busy(&format!(
        "{cause}. Commit or roll back transactions sooner, or allow a longer wait with PRAGMA \
         busy_timeout or the timeout option"
    ))
}

fn busy(reason: &str) -> Error {
    const SQLITE_BUSY: i32 = 5;
    let message = format!("database is locked: {reason}");
    Error::new(ErrorKind::Busy, "SQLITE_BUSY", message).with_sqlite_code(SQLITE_BUSY)
}

/// Whether `error` comes from [`locked`].
pub(super) fn is_locked(error: &Error) -> bool {
    error.kind() == ErrorKind::Busy && error.code() == "SQLITE_BUSY"
}
