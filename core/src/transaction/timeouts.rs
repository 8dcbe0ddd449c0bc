//! Enforces a transaction's idle and total timeouts by releasing its snapshot.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};

use super::handle::Inner;
use crate::local::Timed;

impl Timed for Inner {
    fn start_timer(self: Arc<Self>) {
        let mut clock = self.clock.lock();
        let task = || env::spawn(watch(Arc::downgrade(&self))).abort_handle();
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
        let began = self.clock.lock().began.unwrap_or_else(env::now);
        let total = began.checked_add(self.options.total_timeout);
        let own = self.node.deadline(self.options.timeout);
        total.map_or(own, |total| total.min(own))
    }

    /// Records the start of a statement. The `first` one starts the total timeout.
    pub(super) fn statement_started(&self, first: bool, this: &Arc<Inner>) {
        let mut clock = self.clock.lock();
        clock.running += 1;
        if first {
            clock.began = Some(env::now());
            self.node.lazy_timers().add(this, self.node.runtime());
        }
    }

    pub(super) fn statement_ended(&self) {
        let mut clock = self.clock.lock();
        clock.running -= 1;
        clock.idle_since = env::now();
    }

    /// When to check the timeouts next, or the error if one has expired.
    fn due(&self) -> Result<Instant> {
        let (now, options) = (env::now(), &self.options);
        let clock = self.clock.lock();
        let total = clock.began.and_then(|began| began.checked_add(options.total_timeout));
        let is_idle = clock.running == 0;
        let idle_since = if is_idle { clock.idle_since } else { now };
        let idle = idle_since.checked_add(options.idle_timeout);
        if total.is_some_and(|at| at <= now) {
            return Err(too_long("took", options.total_timeout));
        }
        if is_idle && idle.is_some_and(|at| at <= now) {
            return Err(too_long("waited for its next statement for", options.idle_timeout));
        }
        let never = now + Duration::from_secs(3600);
        Ok([total, idle].into_iter().flatten().min().unwrap_or(never))
    }
}

/// Releases the transaction's snapshot when a timeout expires.
async fn watch(transaction: Weak<Inner>) {
    loop {
        let due = match transaction.upgrade() {
            Some(transaction) => transaction.due(),
            None => return,
        };
        match due {
            Ok(at) => env::sleep_until(at).await,
            Err(reason) => {
                let Some(transaction) = transaction.upgrade() else { return };
                // A statement that runs has a deadline of its own.
                let snapshot = transaction.progress.lock().await.snapshot.clone();
                if let Some(snapshot) = snapshot {
                    _ = blocking::run(move || snapshot.end(reason)).await;
                }
                return;
            }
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
