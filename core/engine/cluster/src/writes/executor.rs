//! [`Executor`]: runs the SQL that the leader is sent. Each busy database has a queue and a thread.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug, threads};
use quorumlite_base::error::{Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_consensus::Commit;
use quorumlite_pages::{MAIN, check_name, names};
use quorumlite_sqlite::PerDatabase;
use quorumlite_sqlite::timed_out;
use quorumlite_system::CommandResult;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio_util::task::TaskTracker;

use super::limits::Limits;
use super::messages::Identified;
use super::queue::{Answer, Job, Queue, WATCH_INTERVAL};
use super::refusals::Refusals;
use super::seats::Seats;
use super::worker::Worker;
use crate::databases::Databases;
use crate::peers::Peers;
use crate::replica::Replica;
use crate::routing::acknowledge::log_index;
use crate::routing::leader::is_transient;

/// The capacity of one database's queue, in units of [`UNIT`] bytes. A write takes at least one.
const CAPACITY: usize = 64 << 10;
const UNIT: usize = 1 << 10;
/// How long a write counts towards the single writes' share of the descriptors. A slower one may be
/// waiting for its database's write lock, and must not hold up the other databases.
const SHARE_TIME: Duration = Duration::from_secs(1);
/// A larger write, in bytes, would not end within its caller's share of time.
const MAX_SEATED_BYTES: usize = 64 << 10;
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
    /// The deadline of a caller whose thread may run the writes.
    pub(super) blocks_until: Option<Instant>,
}

pub(crate) struct Executor {
    replica: Arc<Replica>,
    peers: Arc<Peers>,
    databases: Arc<Databases>,
    /// By database. It is locked before any of them.
    queues: Mutex<BTreeMap<String, Arc<Queue>>>,
    seats: Arc<Seats>,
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
            seats: Seats::new(replica, databases),
            capacity: PerDatabase::default(),
            limits: Limits::default(),
            refusals: Refusals::new(replica, &databases.decider),
            threads: TaskTracker::new(),
            closing: Cancel::new(),
        })
    }

    /// Without a majority, no commit ends and no write lock is granted. A write that has waited in
    /// vain then must not blame other transactions, or its own statements.
    fn blame_outage(&self, error: Error) -> Error {
        let has_waited = matches!(error.code(), ErrorCode::SQLITE_BUSY | ErrorCode::Timeout);
        if has_waited && error.effect() == Effect::None {
            return self.peers.missing_majority().unwrap_or(error);
        }
        error
    }

    /// Makes the failure of a write retryable if it is this leader's own, and another voter can
    /// take over. `health/resignation` then hands over.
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
        attempt: Attempt,
    ) -> Result<Vec<CommandResult>> {
        let term = self.databases.decider.current_term().await?;
        let mut answer = match self.check_exists(database).await {
            _ if writes.is_empty() => Answer::default(),
            Ok(()) => self.enqueue(database, writes.clone(), attempt).await?,
            Err(error) if check_name(database).is_err() => return Err(error),
            Err(error) => Answer { failure: Some(error), ..Answer::default() },
        };
        if let Some(mut error) = answer.failure.take() {
            // A copy has waited for itself, and not for other writes.
            if answer.is_copy && error.code() == ErrorCode::SQLITE_BUSY {
                error = timed_out();
            }
            let error = self.retry_elsewhere(self.blame_outage(error));
            if self.should_send_again(&error) {
                let has_effect = !answer.results.is_empty();
                return Err(if has_effect { error.with_effect(Effect::Unknown) } else { error });
            }
            let rest = &writes[answer.results.len()..];
            if must_record(&error, rest, attempt, &answer) {
                let receipts = rest.iter().map(|write| write.receipt.clone()).collect();
                let recorded = boxed(self.refusals.record(database, receipts, error.clone())).await;
                answer.has_lookups |= recorded.has_lookups;
                answer.results.extend(recorded.results);
            }
            answer.results.resize(writes.len(), Err(error));
        }
        // The worker has left the wait for read leases to each job. After `term`, that is the next
        // leader's.
        let consensus = &self.replica.consensus;
        let index = answer.results.iter().map(log_index).max().unwrap_or(0);
        if answer.has_lookups || consensus.system_database().applied_term() != Some(term) {
            let confirmed = boxed(self.databases.decider.confirm(term)).await;
            confirmed.map_err(|error| error.with_effect(Effect::Unknown))?;
        } else if index > 0 && !InjectedBug::IgnoreReadLeases.is_active() {
            let commit = Commit { term, index, took: None };
            consensus.read_leases.wait(commit, attempt.read_lease).await;
        }
        Ok(answer.results)
    }

    /// Whether `error` is no result of the writes, so that this leader or another should get them
    /// again.
    fn should_send_again(&self, error: &Error) -> bool {
        error.effect() == Effect::Unknown
            || is_transient(error)
            || error.kind() == ErrorKind::Closed
            || error.code() == ErrorCode::NodeStopped
            || self.replica.stopped().is_some()
    }

    /// The number of writes that wait or run.
    pub(crate) fn waiting(&self) -> usize {
        self.queues.lock().values().map(|queue| queue.len()).sum()
    }

    /// Interrupts the running writes, and fails those that wait. A commit in flight is still
    /// answered.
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
        Attempt { deadline, blocks_until, .. }: Attempt,
    ) -> Result<Answer> {
        let has_time = if env::now() < deadline { Ok(()) } else { Err(timed_out()) };
        // A copy must not wait for what its original holds, or that would seem to have no caller.
        let is_copy = self.queues.lock().get(database).is_some_and(|q| q.runs_one_of(&writes));
        let admitted =
            if is_copy { Ok(()) } else { self.limits.admit(database, &writes, deadline).await };
        if let Err(error) = has_time.and(admitted) {
            return Ok(Answer { failure: Some(error), ..Answer::default() });
        }
        let admission = self.databases.reads.pool.admit_single_writes(database, deadline);
        let descriptors = match admission.await {
            Ok(descriptors) => descriptors,
            Err(error) => return Ok(Answer { failure: Some(error), ..Answer::default() }),
        };
        let is_small = matches!(&*writes, [only] if only.bytes <= MAX_SEATED_BYTES);
        let blocks_until = blocks_until.filter(|_| is_small);
        // A thread has only one such write at a time, which limits their memory.
        let is_exempt = is_copy || blocks_until.is_some();
        let permit = if is_exempt { None } else { Some(self.reserve(database, &writes).await?) };
        let (reply, mut answer) = oneshot::channel();
        let mut job = Job::new(writes, deadline, reply, permit, blocks_until.is_some());
        // If the database has a thread, there are other writers with whom to share a commit.
        let has_thread = || self.queues.lock().contains_key(database);
        if let Some(until) = blocks_until
            && !has_thread()
            && env::caller::may_block().await
        {
            match self.seats.run(database, job, until, &self.threads, &self.closing) {
                Some(unfinished) => job = unfinished,
                None => return answer.await.map_err(|_| Error::interrupted()),
            }
        }
        let queue = self.push(database, job)?;
        let share_ends = deadline.min(env::now() + SHARE_TIME);
        let mut answered = env::timeout_at(share_ends, &mut answer).await;
        drop(descriptors);
        if answered.is_err() {
            answered = env::timeout_at(deadline, &mut answer).await;
        }
        let answered = match answered {
            Ok(answered) => answered,
            // The caller may have less time left than the watch needs.
            Err(_) => {
                queue.expire(None);
                answer.await
            }
        };
        answered.map_err(|_| Error::closed().with_effect(Effect::Unknown))
    }

    /// Waits until the queue of `database` has room for `writes`.
    async fn reserve(&self, database: &str, writes: &[Identified]) -> Result<OwnedSemaphorePermit> {
        let units = writes.iter().map(|write| write.bytes / UNIT + 1).sum::<usize>().min(CAPACITY);
        let capacity = self.capacity.get(database, || Semaphore::new(CAPACITY));
        capacity.acquire_many_owned(units as u32).await.map_err(|_| Error::closed())
    }

    fn push(self: &Arc<Self>, database: &str, job: Job) -> Result<Arc<Queue>> {
        let mut queues = self.queues.lock();
        if let Some(reason) = self.closing.reason() {
            return Err(reason);
        }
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
        let executor = self.clone();
        let queue = queue.clone();
        let token = self.threads.token();
        let run = move || {
            let _token = token;
            executor.work(&queue, generation);
        };
        threads::spawn_with_stack("quorumlite-write", STACK_BYTES, run)
            .map(drop)
            .map_err(threads::spawn_error)
    }

    /// Runs the writes of `queue` on this thread, until that is idle or abandoned.
    fn work(&self, queue: &Arc<Queue>, generation: u64) {
        let cancel = Cancel::child([&self.closing]);
        let mut worker =
            Worker::new(&self.replica, &self.databases, &self.threads, queue, generation, cancel);
        loop {
            let has_panicked = catch_unwind(AssertUnwindSafe(|| worker.run())).is_err();
            let mut queues = self.queues.lock();
            if queue.retire(generation, has_panicked) {
                queues.retain(|_, other| !Arc::ptr_eq(other, queue));
                return;
            }
            if !queue.is_served_by(generation) {
                self.limits.count_abandoned(&queue.name, -1);
                return;
            }
        }
    }

    /// Charges devices for the lock, fails the writes that must not wait any longer, and replaces a
    /// thread that is stuck in one. Runs for as long as the queue is busy.
    async fn watch(self: Arc<Self>, queue: Arc<Queue>) {
        loop {
            env::sleep(WATCH_INTERVAL).await;
            if let Some(device) = queue.sample_device() {
                self.limits.charge(device, WATCH_INTERVAL);
            }
            let stuck = queue.abandon_stuck();
            self.limits.count_abandoned(&queue.name, stuck.is_some().into());
            queue.expire(self.limits.refusal(&queue.name));
            if let Some((thread, generation)) = stuck {
                tracing::warn!(
                    database = queue.name,
                    "ending a write that is past its deadline or has lost its caller"
                );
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

/// Whether `error` must be committed as the outcome of `writes`, which have not run, so that no
/// copy of them can commit later.
fn must_record(error: &Error, writes: &[Identified], attempt: Attempt, answer: &Answer) -> bool {
    // A key may have a result.
    let has_key = writes.iter().any(|write| !write.receipt.key.is_empty());
    match error.kind() {
        // A write from an outbox waits for the lock and for disk space, however long that takes.
        ErrorKind::Busy | ErrorKind::Timeout if writes[0].receipt.outbox.is_some() => false,
        ErrorKind::Busy => !attempt.is_first || has_key,
        // Little time is left for a commit. Without it, a sender of several copies reports an
        // unknown outcome.
        ErrorKind::Timeout => has_key || answer.is_copy,
        kind => matches!(kind, ErrorKind::Config | ErrorKind::AlreadyCommitted),
    }
}
