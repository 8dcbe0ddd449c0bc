//! [`Executor`]: runs the SQL that the leader is sent. Each busy database has a queue and a thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, threads};
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_pages::{MAIN, check_name};
use quorumlite_system::{CommandResult, Lookup, Lookups};
use tokio::sync::{Semaphore, oneshot};
use tokio_util::task::TaskTracker;

use super::messages::Identified;
use super::queue::{Answer, Job, Queue};
use super::worker::Worker;
use crate::consensus::blocking;
use crate::databases::Databases;
use crate::proto::CommitRequest;
use crate::random::random_u64;
use crate::replica::Replica;
use crate::routing::leader::{MAX_ATTEMPT, is_transient};

/// The capacity of all queues, in units of [`UNIT`] bytes. A write takes at least one.
const CAPACITY: usize = 64 << 10;
const UNIT: usize = 1 << 10;
/// How often a busy queue is checked for writes that have missed their deadline.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);
/// How long closing waits for the threads, which may be stuck.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// SQLite recurses over the statement.
const STACK_BYTES: usize = 8 << 20;

pub(crate) struct Executor {
    replica: Arc<Replica>,
    databases: Arc<Databases>,
    /// By database. It is locked before any of them.
    queues: Mutex<BTreeMap<String, Arc<Queue>>>,
    capacity: Arc<Semaphore>,
    threads: TaskTracker,
    closing: Cancel,
}

impl Executor {
    pub(super) fn new(replica: &Arc<Replica>, databases: &Arc<Databases>) -> Arc<Executor> {
        Arc::new(Executor {
            replica: replica.clone(),
            databases: databases.clone(),
            queues: Mutex::default(),
            capacity: Arc::new(Semaphore::new(CAPACITY)),
            threads: TaskTracker::new(),
            closing: Cancel::new(),
        })
    }

    /// Runs `writes` in their order by `deadline`, and returns when their results may be sent.
    ///
    /// # Errors
    /// Those after which the writes should be sent again, such as `NOT_LEADER`.
    pub(super) async fn execute(
        self: &Arc<Self>,
        database: &str,
        writes: Arc<[Identified]>,
        deadline: Instant,
    ) -> Result<Vec<CommandResult>> {
        let term = self.databases.decider.current_term().await?;
        let Answer { mut results, mut has_lookups, failure } = match self.check_exists(database) {
            Ok(()) if writes.is_empty() => Answer::default(),
            Ok(()) => self.enqueue(database, writes.clone(), deadline).await?,
            Err(error) if check_name(database).is_err() => return Err(error),
            Err(error) => Answer { failure: Some(error), ..Answer::default() },
        };
        if let Some(error) = failure {
            let (rest, has_effect) = (results.len()..writes.len(), !results.is_empty());
            if error.effect() == Effect::Unknown
                || is_transient(&error)
                || error.kind() == ErrorKind::Closed
            {
                return Err(if has_effect { error.with_effect(Effect::Unknown) } else { error });
            }
            // A write from an outbox waits for the lock and for disk space, however long that takes.
            let is_final = match error.kind() {
                ErrorKind::Busy => writes[rest.start].receipt.outbox.is_none(),
                kind => kind == ErrorKind::Config,
            };
            if is_final
                && let Some(recorded) =
                    boxed(self.record(database, writes.clone(), rest.start, &error)).await
            {
                results.extend(recorded);
                has_lookups = true;
            }
            results.resize(writes.len(), Err(error));
        }
        if has_lookups {
            let confirmed = boxed(self.databases.decider.confirm(term)).await;
            confirmed.map_err(|error| error.with_effect(Effect::Unknown))?;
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
        self.queues.lock().values().for_each(|queue| queue.close());
        self.threads.close();
        _ = env::timeout(STOP_TIMEOUT, self.threads.wait()).await;
    }

    /// Only a connection of its own can create another database than the node's.
    fn check_exists(&self, database: &str) -> Result<()> {
        if database == MAIN || self.replica.consensus.store().state(database).exists() {
            return Ok(());
        }
        check_name(database)?;
        let message =
            format!("there is no database {database:?}: check its name, or create its file first");
        Err(Error::config("CONFIG_DATABASES", message))
    }

    async fn enqueue(
        self: &Arc<Self>,
        database: &str,
        writes: Arc<[Identified]>,
        deadline: Instant,
    ) -> Result<Answer> {
        let units = writes.iter().map(|write| write.bytes / UNIT + 1).sum::<usize>().min(CAPACITY);
        let permit = self.capacity.clone().acquire_many_owned(units as u32).await;
        let (reply, answer) = oneshot::channel();
        self.push(
            database,
            Job::new(writes, deadline, reply, permit.map_err(|_| Error::closed())?),
        )?;
        answer.await.map_err(|_| Error::closed().with_effect(Effect::Unknown))
    }

    fn push(self: &Arc<Self>, database: &str, job: Job) -> Result<()> {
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
        Ok(())
    }

    fn start_worker(self: &Arc<Self>, queue: &Arc<Queue>, generation: u64) -> Result<()> {
        let (this, queue, token) = (self.clone(), queue.clone(), self.threads.token());
        let run = move || {
            let (_token, cancel) = (token, Cancel::child([&this.closing]));
            let mut worker =
                Worker::new(&this.replica, &this.databases, &queue, generation, cancel);
            loop {
                let has_ended =
                    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| worker.run()));
                let mut queues = this.queues.lock();
                if queue.retire(generation, has_ended.is_err()) {
                    queues.retain(|_, other| !Arc::ptr_eq(other, &queue));
                }
                if !queue.is_served_by(generation) {
                    break drop(queues);
                }
            }
        };
        threads::spawn_with_stack("quorumlite-write", STACK_BYTES, run)
            .map(drop)
            .map_err(threads::spawn_error)
    }

    /// Fails the writes that miss their deadline while they wait, and replaces a thread that is stuck in
    /// one. Runs for as long as the queue is busy.
    async fn watch(self: Arc<Self>, queue: Arc<Queue>) {
        loop {
            env::sleep(WATCH_INTERVAL).await;
            if let Some((thread, generation)) = queue.abandon_stuck() {
                tracing::warn!(database = queue.name, "a write has not stopped at its deadline");
                self.databases.revoke_lock(&queue.name, thread);
                if self.start_worker(&queue, generation).is_err() {
                    let mut queues = self.queues.lock();
                    queues.retain(|_, other| !Arc::ptr_eq(other, &queue));
                    queue.close();
                }
            }
            if !queue.expire() {
                return;
            }
        }
    }

    /// Makes `error` the outcome of the writes from `first` on, unless they have one, so that no copy of
    /// them can commit later. This needs no write lock. Returns their results if it succeeds.
    async fn record(
        &self,
        database: &str,
        writes: Arc<[Identified]>,
        first: usize,
        error: &Error,
    ) -> Option<Vec<CommandResult>> {
        let (consensus, name, error) =
            (self.replica.consensus.clone(), database.to_owned(), error.clone());
        let look_up = move || {
            let mut lookups = Lookups::new(consensus.database(), &name, consensus.log_time_us());
            let (mut results, mut receipts) = (Vec::new(), Vec::new());
            for write in &writes[first..] {
                results.push(match lookups.add(&write.receipt)? {
                    Lookup::Answered(result) => result,
                    Lookup::Repeated => break,
                    Lookup::New | Lookup::Fails(_) => {
                        let (mut receipt, result) = (write.receipt.clone(), Err(error.clone()));
                        receipt.set_result(&result, usize::MAX);
                        receipt.append_to(&mut receipts);
                        result
                    }
                });
            }
            Ok((results, receipts))
        };
        let (results, receipts) = blocking(look_up).await.ok()?;
        if receipts.is_empty() {
            return Some(results);
        }
        let request = CommitRequest {
            database: database.to_owned(),
            id: random_u64().ok()?.max(1),
            receipts: receipts.into(),
            timeout_ms: MAX_ATTEMPT.as_millis() as u64,
            ..CommitRequest::default()
        };
        let response =
            self.databases.decider.handle(request).await.ok().filter(|it| it.refusal.is_none())?;
        let at_index = |error: Error| {
            error.index().map_or(error.clone().with_index(response.index), |_| error)
        };
        Some(results.into_iter().map(|result| result.map_err(at_index)).collect())
    }
}
