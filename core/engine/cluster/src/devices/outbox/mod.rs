//! [`Outbox`]: writes that wait on this node's disk until the cluster has applied or rejected them.
//!
//! They are kept in [`PendingWrites`]. Only the log decides a write's outcome, so it stays there
//! until that entry is applied locally.

mod sender;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant, UNIX_EPOCH};

use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::check_name;
use quorumlite_sqlite::Step;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::codec;
use crate::pending_writes::PendingWrites;
use crate::proto::{Clock, OutboxRecord};
use crate::replica::Replica;
use crate::writes::{Writes, check_size};

/// The durable outbox of a data directory.
pub struct Outbox {
    replica: Arc<Replica>,
    writes: Arc<Writes>,
    pending: Arc<PendingWrites>,
    /// Ends the sender's pause between attempts.
    wake: Notify,
    /// Why the last attempt to send failed.
    last_error: Mutex<Option<Error>>,
    /// The most writes in the next group.
    group_limit: AtomicUsize,
    /// An attempt has not been answered, and may still reach the leader.
    is_unanswered: AtomicBool,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl Outbox {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        writes: &Arc<Writes>,
        pending: &Arc<PendingWrites>,
    ) -> Arc<Outbox> {
        Arc::new(Outbox {
            replica: replica.clone(),
            writes: writes.clone(),
            pending: pending.clone(),
            wake: Notify::new(),
            last_error: Mutex::default(),
            group_limit: AtomicUsize::new(usize::MAX),
            is_unanswered: AtomicBool::new(false),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        })
    }

    /// Starts sending, beginning with the writes of earlier runs.
    pub(crate) fn start(self: &Arc<Self>) {
        let this = self.clone();
        env::spawn_tracked(&self.tasks, async move {
            let work = async { tokio::join!(this.send_all(), this.pending.follow_uplink()) };
            this.stop.run_until_cancelled(work).await;
        });
    }

    /// Returns when it has stopped sending.
    pub(crate) async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Stores one atomic write on `database`, and returns its ID once it is on disk. A transaction
    /// has a step for each statement. On a device, the statements first run for at most `timeout`,
    /// and their results are returned too.
    pub async fn add(
        &self,
        database: &str,
        statements: &[Statement],
        steps: &[Step],
        timeout: Duration,
    ) -> Result<(u64, Vec<ExecuteResult>)> {
        check_name(database)?;
        if statements.is_empty() {
            return Err(Error::invalid("a write needs at least one statement"));
        }
        if !steps.is_empty() && steps.len() != statements.len() {
            return Err(codec::malformed("a transaction"));
        }
        self.replica.check_not_missing_main(database)?;
        self.replica.check_token_writes(database)?;
        let bytes = statements.iter().map(Statement::size).chain(steps.iter().map(Step::size));
        check_size(bytes.sum(), statements.len())?;
        let clock = new_clock()?;
        let record = OutboxRecord {
            database: database.to_owned(),
            statements: statements.iter().map(codec::statement_to_proto).collect(),
            steps: steps.iter().map(codec::step_to_proto).collect(),
            clock: steps.is_empty().then_some(clock),
            ..OutboxRecord::default()
        };
        let added = self.pending.add(record, timeout).await?;
        self.wake.notify_one();
        Ok(added)
    }

    /// The rejected or the pending writes, oldest first.
    pub async fn list(&self, rejected: bool) -> Result<Vec<OutboxRecord>> {
        if rejected { self.pending.rejected().await } else { self.pending.pending().await }
    }

    /// Replaces the rejected write `id` by a pending one that makes its changes on today's rows, and
    /// returns the ID of that. It first runs for at most `timeout`.
    pub async fn apply_again(&self, id: u64, timeout: Duration) -> Result<u64> {
        let added = self.pending.apply_again(id, new_clock()?, timeout).await?;
        self.wake.notify_one();
        Ok(added)
    }

    /// The numbers of pending and of rejected writes.
    pub async fn counts(&self) -> Result<(usize, usize)> {
        self.pending.counts().await
    }

    /// Deletes a rejected write, if it exists.
    pub async fn dismiss(&self, id: u64) -> Result<()> {
        self.pending.dismiss(id).await
    }

    /// Waits until the writes that are pending now have an outcome.
    pub async fn flush(&self, deadline: Instant) -> Result<()> {
        let Some(last) = self.pending.last_pending().await? else { return Ok(()) };
        self.wake.notify_one();
        if let Some(uplink) = self.replica.uplink.as_ref().filter(|_| !self.replica.is_connected())
        {
            uplink.wanted.notify_one();
        }
        let mut oldest = self.pending.watch_oldest();
        let settled = oldest.wait_for(|oldest| oldest.is_none_or(|id| id > last));
        if env::timeout_at(deadline, settled).await.is_ok() {
            return Ok(());
        }
        self.replica.check_running()?;
        self.pending.check_deliverable().await?;
        let cause = if self.replica.is_connected() {
            self.last_error.lock().clone()
        } else {
            Some(self.replica.no_leader())
        };
        // Waiting longer would not help: the application must renew the token.
        if let Some(refusal) = cause.as_ref().filter(|it| it.code() == ErrorCode::ForbiddenToken) {
            return Err(refusal.clone().context("the outbox keeps its pending writes"));
        }
        let cause = cause.map(|e| format!(" ({}: {e})", e.code()));
        let message = format!(
            "the outbox still has pending writes{}; they will be sent when possible",
            cause.unwrap_or_default()
        );
        Err(Error::new(ErrorCode::Timeout, message).with_effect(Effect::Unknown))
    }
}

fn new_clock() -> Result<Clock> {
    let now = env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(Clock { timestamp_us: now.as_micros() as i64, seed: random_u64()? })
}
