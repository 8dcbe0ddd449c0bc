//! Enforces a transaction's idle and total timeouts by releasing its snapshot and its lock.
//! A transaction of a suspended client process also loses the lock, if others are waiting for it.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::{InjectedBug, blocking};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_cluster::WaitLimits;
use quorumlite_sqlite::Backpressure;

use super::local::{Inner, lock_lost};
use crate::local::{PROBE_INTERVAL, Timed};

/// The limit of a long-running statement, for work that the step budget does not count.
const MAX_STATEMENT_TIME: Duration = Duration::from_secs(3600);
/// How often an idle holder of the write lock checks whether anyone is waiting.
const IDLE_HOLDER_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps a transaction from counting as idle.
pub(super) struct Running(Weak<Inner>);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(inner) = self.0.upgrade() {
            let mut clock = inner.clock.lock();
            clock.running -= 1;
            clock.idle_since = env::now();
        }
    }
}

/// The timeout that has expired.
#[derive(PartialEq)]
enum Expired {
    Idle,
    Total,
}

impl Timed for Inner {
    fn start_timer(self: Arc<Self>) {
        let mut clock = self.clock.lock();
        let task = || env::spawn(watch(Arc::downgrade(&self), self.cancel.clone())).abort_handle();
        if !clock.is_stopped
            && let Some(before) = clock.watch.replace(task())
        {
            before.abort();
        }
    }
}

impl Inner {
    /// The deadline of a statement that starts now.
    pub(super) fn deadline(&self) -> Instant {
        let (clock, options) = (self.clock.lock(), &self.options);
        // Earlier work can be committed after the total timeout.
        let began = clock.began.filter(|_| !clock.is_stopped).unwrap_or_else(env::now);
        let total = began.checked_add(options.total_timeout);
        let own = self
            .node
            .deadline(options.long_running.then_some(MAX_STATEMENT_TIME).or(options.timeout));
        total.map_or(own, |total| total.min(own))
    }

    /// The limits of a wait that starts now.
    pub(super) fn limits(&self) -> WaitLimits {
        WaitLimits {
            deadline: self.node.deadline(self.options.timeout),
            busy_timeout: *self.busy_timeout.lock(),
            long_running: self.options.long_running,
        }
    }

    /// Call this when the transaction takes a snapshot or the lock.
    pub(super) fn start_clock(self: &Arc<Self>) {
        self.clock.lock().began.get_or_insert_with(env::now);
        self.node.lazy_timers().add(self, self.node.runtime());
    }

    /// Call this before the transaction waits for the lock. A client's suspension is then noticed
    /// in the queue, so that several suspended clients do not each delay the others.
    pub(super) fn watch_client(self: &Arc<Self>) {
        if self.node.client_probe().is_some() {
            self.clock.lock().is_client_writer = true;
            self.node.lazy_timers().add(self, self.node.runtime());
        }
    }

    /// Call this if the transaction did not get the lock.
    pub(super) fn unwatch_client(&self) {
        self.clock.lock().is_client_writer = false;
    }

    fn is_lock_wanted(&self) -> bool {
        self.node.core().is_ok_and(|core| core.writes.is_lock_wanted())
    }

    /// Aborts the transaction if its client is suspended and in the way of other writers. A
    /// standalone node waits for it, as SQLite does. Returns whether to check again.
    fn check_client(&self) -> bool {
        let (Some(probe), Ok(core)) = (self.node.client_probe(), self.node.core()) else {
            return false;
        };
        let is_writer = self.clock.lock().is_client_writer;
        if is_writer
            && self.is_lock_wanted()
            && (core.replica.is_dial_out() || core.consensus.membership.members().len() > 1)
            && let Some(pid) = probe.is_suspended()
        {
            tracing::warn!(pid = *pid, "a suspended client process has lost the write lock");
            core.peers.report_suspended_client(&pid);
            self.abort(lock_lost("its process was suspended while other writers were waiting"));
            return false;
        }
        is_writer && !InjectedBug::SuspendedClientKeepsLock.is_active()
    }

    pub(super) fn running(self: &Arc<Self>) -> Running {
        self.clock.lock().running += 1;
        Running(Arc::downgrade(self))
    }

    /// Acts on an expired timeout. Returns when to check again, if at all.
    async fn enforce(&self) -> Option<Instant> {
        if let Ok(at) = self.due() {
            return Some(at);
        }
        // A statement that runs has a deadline of its own.
        let mut progress = self.progress.lock().await;
        let backpressure = progress.query.as_ref().and_then(|query| query.backpressure.as_ref());
        if backpressure.is_some_and(Backpressure::is_query_behind) {
            self.clock.lock().idle_since = env::now();
        }
        let Err(expired) = self.due() else { return Some(env::now()) };
        let (did, option, limit) = match expired {
            Expired::Idle => ("was idle for", "idle_timeout", self.options.idle_timeout),
            Expired::Total => ("took", "total_timeout", self.options.total_timeout),
        };
        match &progress.lock {
            Some(_) if expired == Expired::Idle && !self.is_lock_wanted() => {
                return Some(env::now() + IDLE_HOLDER_INTERVAL);
            }
            Some(_) => {
                self.abort(lock_lost(format_args!(
                    "it {did} {} s ({option})",
                    limit.as_secs_f64()
                )));
                std::mem::take(&mut *progress).release_snapshot();
            }
            None => {
                // Ending the snapshot waits until an open cursor has spooled its rows.
                (progress.query, progress.device_turn) = (None, None);
                let snapshot = progress.snapshot.clone()?;
                _ = blocking::run(move || snapshot.end(too_long(did, limit))).await;
            }
        }
        None
    }

    /// When to check the timeouts next, unless one has expired.
    fn due(&self) -> Result<Instant, Expired> {
        let (now, options) = (env::now(), &self.options);
        let clock = self.clock.lock();
        let total = clock.began.and_then(|began| began.checked_add(options.total_timeout));
        let is_idle = clock.running == 0;
        let idle_since = if is_idle { clock.idle_since } else { now };
        let idle = idle_since.checked_add(options.idle_timeout);
        if total.is_some_and(|at| at <= now) {
            return Err(Expired::Total);
        }
        if is_idle && idle.is_some_and(|at| at <= now) {
            return Err(Expired::Idle);
        }
        let never = now + Duration::from_secs(3600);
        Ok([total, idle].into_iter().flatten().min().unwrap_or(never))
    }
}

/// Enforces the timeouts, and releases the write lock if the transaction is cancelled or aborted.
async fn watch(transaction: Weak<Inner>, cancel: Cancel) {
    let enforce = async {
        while let Some(at) = async { transaction.upgrade()?.enforce().await }.await {
            env::sleep_until(at).await;
        }
    };
    let check_client = async {
        while transaction.upgrade().is_some_and(|transaction| transaction.check_client()) {
            env::sleep(PROBE_INTERVAL).await;
        }
    };
    let both = async { Ok(tokio::join!(enforce, check_client)) };
    if let Err(reason) = cancel.unless(both).await
        && let Some(transaction) = transaction.upgrade()
    {
        let mut progress = transaction.progress.lock().await;
        if progress.lock.is_some() {
            transaction.abort(reason);
            std::mem::take(&mut *progress).release_snapshot();
        }
    }
}

fn too_long(did: &str, limit: Duration) -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_TRANSACTION_TIME",
        format!(
            "the transaction {did} {} s, so its snapshot was released to allow WAL checkpoints: \
             commit the work so far, or run it again and keep it short",
            limit.as_secs_f64()
        ),
    )
}
