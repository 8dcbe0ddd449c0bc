//! [`Executor`]: runs the SQL that the leader is sent. Each busy database has a queue and a thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug, threads};
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::{MAIN, check_name, names};
use quorumlite_sqlite::PerDatabase;
use quorumlite_sqlite::timed_out;
use quorumlite_system::CommandResult;
use tokio::sync::{Semaphore, oneshot};
use tokio_util::task::TaskTracker;

use super::limits::Limits;
use super::messages::Identified;
use super::queue::{Answer, Job, Queue};
use super::refusals::Refusals;
use super::worker::Worker;
use crate::databases::Databases;
use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::acknowledge::log_index;
use crate::routing::leader::is_transient;
use quorumlite_consensus::Commit;

/// The capacity of one database's queue, in units of [`UNIT`] bytes. A write takes at least one.
const CAPACITY: usize = 64 << 10;
const UNIT: usize = 1 << 10;
/// How often a busy queue is checked for a stuck write, and for the device that uses its lock.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);
/// How long closing waits for the threads, which may be stuck.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// SQLite recurses over the statement.
const STACK_BYTES: usize = 8 << 20;

/// One attempt to execute some writes.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    /// When the statements must have run.
    pub(super) deadline: Instant,
    /// The ID of the read lease of the sender, which makes its own reads include the results; or 0.
    pub(super) read_lease: u64,
    /// No other copy of the writes can be on its way.
    pub(super) is_first: bool,
}

pub(crate) struct Executor {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    databases: Arc<Databases>,
    /// By database. It is locked before any of them.
    queues: Mutex<BTreeMap<String, Arc<Queue>>>,
    capacity: PerDatabase<Semaphore>,
    limits: Limits,
    refusals: Arc<Refusals>,
    threads: TaskTracker,
    closing: Cancel,
}

impl Executor {
    pub(super) fn new(
        replica: &Arc<Replica>,
        peers: &Arc<Peers>,
        databases: &Arc<Databases>,
    ) -> Arc<Executor> {
        Arc::new(Executor {
            replica: replica.clone(),
            peers: peers.clone(),
            databases: databases.clone(),
            queues: Mutex::default(),
            capacity: PerDatabase::default(),
            limits: Limits::default(),
            refusals: Refusals::new(replica, &databases.decider),
            threads: TaskTracker::new(),
            closing: Cancel::new(),
        })
    }

    /// Makes the failure of a write retryable if it is this leader's own, and another voter can take
    /// over. `health/resignation` then hands over.
    fn retry_elsewhere(&self, error: Error) -> Error {
        let is_about_file =
            error.code() == ErrorCode::SQLITE_FULL || error.kind() == ErrorKind::Corruption;
        if !is_about_file || !self.replica.has_file_fault() || !self.peers.has_sound_voter() {
            return error;
        }
        let message = format!(
            "the leader cannot use a database, and is handing over: retry later ({})",
            error.message()
        );
        Error::new(ErrorCode::DatabaseUnavailable, message).with_effect(error.effect())
    }

    /// Runs `writes` in their order, and returns when their results may be sent.
    ///
    /// # Errors
    /// Those after which the writes should be sent again, such as `LEADER_CHANGED`.
    pub(super) async fn execute(
        self: &Arc<Self>,
        database: &str,
        writes: Arc<[Identified]>,
        Attempt { deadline, read_lease, is_first }: Attempt,
    ) -> Result<Vec<CommandResult>> {
        let term = self.databases.decider.current_term().await?;
        let Answer { mut results, mut has_lookups, failure, is_copy } =
            match self.check_exists(database).await {
                _ if writes.is_empty() => Answer::default(),
                Ok(()) => self.enqueue(database, writes.clone(), deadline).await?,
                Err(error) if check_name(database).is_err() => return Err(error),
                Err(error) => Answer { failure: Some(error), ..Answer::default() },
            };
        // A copy has waited for itself, and not for other writes.
        let failure = failure.map(|it| {
            if is_copy && it.code() == ErrorCode::SQLITE_BUSY { timed_out() } else { it }
        });
        if let Some(error) = failure.map(|error| self.retry_elsewhere(error)) {
            let rest = &writes[results.len()..];
            let has_effect = !results.is_empty();
            if error.effect() == Effect::Unknown
                || is_transient(&error)
                // Another leader can run them.
                || error.kind() == ErrorKind::Closed
                || error.code() == ErrorCode::NodeStopped
                || self.replica.stopped().is_some()
            {
                return Err(if has_effect { error.with_effect(Effect::Unknown) } else { error });
            }
            // A key may have a result.
            let has_key = rest.iter().any(|it| !it.receipt.key.is_empty());
            let must_record = match error.kind() {
                // A write from an outbox waits for the lock and for disk space, however long that takes.
                ErrorKind::Busy | ErrorKind::Timeout if rest[0].receipt.outbox.is_some() => false,
                ErrorKind::Busy => !is_first || has_key,
                // Little time is left for a commit. Without it, a sender of several copies reports an unknown outcome.
                ErrorKind::Timeout => has_key || is_copy,
                kind => matches!(kind, ErrorKind::Config | ErrorKind::AlreadyCommitted),
            };
            if must_record {
                let receipts = rest.iter().map(|write| write.receipt.clone()).collect();
                let recorded = boxed(self.refusals.record(database, receipts, error.clone())).await;
                has_lookups |= recorded.has_lookups;
                results.extend(recorded.results);
            }
            results.resize(writes.len(), Err(error));
        }
        // The worker has left the wait for read leases to each job. After `term`, that is the next leader's.
        let consensus = &self.replica.consensus;
        let index = results.iter().map(log_index).max().unwrap_or(0);
        if has_lookups || consensus.database().applied_term() != Some(term) {
            let confirmed = boxed(self.databases.decider.confirm(term)).await;
            confirmed.map_err(|error| error.with_effect(Effect::Unknown))?;
        } else if index > 0 && !InjectedBug::IgnoreReadLeases.is_active() {
            consensus.read_leases.wait(Commit { term, index, took: None }, read_lease).await;
        }
        Ok(results)
    }

    /// The number of writes that wait or run.
    pub(crate) fn waiting(&self) -> usize {
        self.queues.lock().values().map(|queue| queue.len()).sum()
    }

    /// Interrupts the running writes, and fails those that wait. A commit in flight is still answered.
    pub(crate) async fn stop(&self) {
        self.closing.close();
        for queue in self.queues.lock().values() {
            queue.close();
        }
        self.threads.close();
        _ = env::timeout(STOP_TIMEOUT, self.threads.wait()).await;
    }

    /// Only a connection of its own can create another database than the node's.
    async fn check_exists(&self, database: &str) -> Result<()> {
        let exists = || self.replica.consensus.store().state(database).exists();
        if database == MAIN || exists() {
            return Ok(());
        }
        check_name(database)?;
        // The sender may have applied the database's first commit before this leader has.
        boxed(self.databases.decider.await_commits(database)).await;
        exists().then_some(()).ok_or_else(|| names::unknown(database))
    }

    async fn enqueue(
        self: &Arc<Self>,
        database: &str,
        writes: Arc<[Identified]>,
        deadline: Instant,
    ) -> Result<Answer> {
        let has_time = if env::now() < deadline { Ok(()) } else { Err(timed_out()) };
        if let Err(error) = has_time.and(self.limits.admit(database, &writes, deadline).await) {
            return Ok(Answer { failure: Some(error), ..Answer::default() });
        }
        let units = writes.iter().map(|write| write.bytes / UNIT + 1).sum::<usize>().min(CAPACITY);
        let capacity = self.capacity.get(database, || Semaphore::new(CAPACITY));
        let permit = capacity.acquire_many_owned(units as u32).await;
        let permit = permit.map_err(|_| Error::closed())?;
        let (reply, mut answer) = oneshot::channel();
        let queue = self.push(database, Job::new(writes, deadline, reply, permit))?;
        let answered = match env::timeout_at(deadline, &mut answer).await {
            Ok(answered) => answered,
            // The caller may have less time left than the watch needs.
            Err(_) => {
                queue.expire(None);
                answer.await
            }
        };
        answered.map_err(|_| Error::closed().with_effect(Effect::Unknown))
    }

    fn push(self: &Arc<Self>, database: &str, job: Job) -> Result<Arc<Queue>> {
        let mut queues = self.queues.lock();
        self.closing.reason().map_or(Ok(()), Err)?;
        let queue = match queues.get(database) {
            Some(queue) => queue,
            None => {
                let queue = Arc::new(Queue::new(database));
                self.start_worker(&queue, 0)?;
                queues.entry(database.to_owned()).or_insert(queue)
            }
        };
        if queue.push(job) {
            self.replica.runtime.spawn(self.clone().watch(queue.clone()));
        }
        Ok(queue.clone())
    }

    fn start_worker(self: &Arc<Self>, queue: &Arc<Queue>, generation: u64) -> Result<()> {
        let this = self.clone();
        let queue = queue.clone();
        let token = self.threads.token();
        let run = move || {
            let _token = token;
            let cancel = Cancel::child([&this.closing]);
            let mut worker =
                Worker::new(&this.replica, &this.databases, &queue, generation, cancel);
            loop {
                let has_ended =
                    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| worker.run()));
                let mut queues = this.queues.lock();
                if queue.retire(generation, has_ended.is_err()) {
                    break queues.retain(|_, other| !Arc::ptr_eq(other, &queue));
                } else if !queue.is_served_by(generation) {
                    this.limits.count_abandoned(&queue.name, -1);
                    break;
                }
            }
        };
        threads::spawn_with_stack("quorumlite-write", STACK_BYTES, run)
            .map(drop)
            .map_err(threads::spawn_error)
    }

    /// Charges devices for the lock, fails the writes that must not wait any longer, and replaces a thread
    /// that is stuck in one. Runs for as long as the queue is busy.
    async fn watch(self: Arc<Self>, queue: Arc<Queue>) {
        loop {
            env::sleep(WATCH_INTERVAL).await;
            queue.sample_device().inspect(|device| self.limits.charge(*device, WATCH_INTERVAL));
            let stuck = queue.abandon_stuck();
            self.limits.count_abandoned(&queue.name, stuck.is_some().into());
            queue.expire(self.limits.refusal(&queue.name));
            if let Some((thread, generation)) = stuck {
                tracing::warn!(database = queue.name, "a write has not stopped at its deadline");
                self.databases.write_locks.locks.revoke(&queue.name, thread);
                if self.start_worker(&queue, generation).is_err() {
                    let mut queues = self.queues.lock();
                    queues.retain(|_, other| !Arc::ptr_eq(other, &queue));
                    queue.close();
                }
            }
            if !queue.stays_active() {
                return;
            }
        }
    }
}
