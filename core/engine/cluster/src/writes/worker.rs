//! [`Worker`]: the thread that runs the writes of one database, many in each transaction.
//!
//! It is an ordinary client of the write lock. It looks each write up in the system database first,
//! and the decider checks the same again, so a stale lookup only makes the batch run once more.
//!
//! A batch ends once its commit is applied here. Its jobs then wait for the holders of read leases.
//!
//! One commit is in flight at a time, since a sync costs the same for any number of callers.
//! Callers that are split over two commits would stay split, so the next batch lingers for those
//! just answered.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::thread;
use std::time::{Duration, Instant};

use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::simulation::{self, Stage};
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ConflictCause, Effect, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::statement::ExecuteResult;
use quorumlite_sqlite::{Connection, Ran, Request};
use quorumlite_system::proto::Receipts;
use quorumlite_system::{CommandResult, Lookup, Lookups, outbox_result};
use quorumlite_vfs::Options;
use tokio_util::task::TaskTracker;

use super::queue::{Ending, Finished, Item, Queue, Running, Wait};
use crate::databases::Databases;
use crate::replica::Replica;

/// The thread ends, and closes its connection, after this long without a write.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// Beyond this many threads, an idle one ends at once, and leaves its connection to the next.
const MAX_IDLE_THREADS: usize = 8;
/// A batch lingers for at most one and a half times the duration of the last one, and this.
const MAX_LINGER: Duration = Duration::from_millis(5);
/// The pause before a batch runs again grows by this much each time, up to [`MAX_RETRY_DELAY`].
const RETRY_DELAY_STEP: Duration = Duration::from_millis(1);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The stored results of a write may have this many bytes. Larger ones are dropped.
const MAX_WRITE_OUTCOME_BYTES: usize = 16 << 10;
/// The same for those of a transaction, and of a whole commit.
const MAX_OUTCOME_BYTES: usize = 4 << 20;
/// How long a write from an outbox may run among others. It is shorter than an attempt, whose job
/// must still be in the queue to run alone.
const OUTBOX_SHARED_TIME: Duration = Duration::from_secs(2);
/// How long it may run alone. Only this timeout rejects it.
const OUTBOX_ALONE_TIME: Duration = Duration::from_secs(10);
/// How long a write that only records its error waits for the lock, even after its deadline.
const VERDICT_TIME: Duration = Duration::from_millis(100);
/// How long a caller waits for the lock and runs its own write. A slower one starts again on the
/// database's thread, so that its caller can time out and handle signals.
const CALLER_TIME: Duration = Duration::from_millis(10);

pub(super) struct Worker<'a> {
    replica: &'a Replica,
    databases: &'a Databases,
    /// The threads of all databases.
    threads: &'a TaskTracker,
    queue: &'a Queue,
    generation: u64,
    cancel: Cancel,
    connection: Option<Connection>,
    /// Present if this is the thread of the write's caller.
    caller: Option<CallerTime>,
}

#[derive(Clone, Copy)]
struct CallerTime {
    runs_until: Instant,
    /// For the other nodes.
    waits_until: Instant,
}

impl CallerTime {
    /// No timer ends the call while its thread blocks, so the connection must keep the deadline.
    fn limit_waits(self, connection: &mut Connection) {
        let left = self.waits_until.saturating_duration_since(env::now());
        let timeout = &mut connection.native().options().timeout;
        *timeout = left.min(*timeout);
    }
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        replica: &'a Replica,
        databases: &'a Databases,
        threads: &'a TaskTracker,
        queue: &'a Queue,
        generation: u64,
        cancel: Cancel,
    ) -> Worker<'a> {
        Worker {
            replica,
            databases,
            threads,
            queue,
            generation,
            cancel,
            connection: None,
            caller: None,
        }
    }

    /// Returns when the queue is idle, or this thread has been abandoned.
    pub(super) fn run(&mut self) {
        let mut linger = Wait::none();
        let mut delay = Duration::ZERO;
        while let Some(mut items) = self.take(linger) {
            let begun = env::now();
            let Some(ending) = self.run_batch(&mut items) else { return };
            let retries = matches!(ending, Ending::Retry(_));
            let expected = self.finish(&items, ending);
            let until = env::now() + (env::since(begun) * 3 / 2).min(MAX_LINGER);
            linger = Wait { jobs: expected, until };
            if retries {
                env::block_for(delay.saturating_sub(env::since(begun)));
                delay = (delay + RETRY_DELAY_STEP).min(MAX_RETRY_DELAY);
            } else {
                delay = Duration::ZERO;
            }
        }
    }

    /// Runs the queue's only job for its caller, who waits for the commit until `deadline`. The job
    /// stays in the queue if it needs more than [`CALLER_TIME`] or one attempt.
    pub(super) fn run_briefly(mut self, deadline: Instant) {
        while let Some(mut items) = self.queue.take(self.generation, &[]) {
            let runs_until = env::now() + CALLER_TIME;
            self.caller = Some(CallerTime { runs_until, waits_until: deadline });
            let Some(ending) = self.run_batch(&mut items) else { return };
            self.finish(&items, ending);
            // A batch that has had to wait for the lock leaves that to the next.
            if !self.connection.as_ref().is_some_and(Connection::in_transaction) {
                break;
            }
        }
        self.roll_back();
        self.leave_connection();
    }

    /// See [`Queue::finish`].
    fn finish(&mut self, items: &[Item], ending: Ending) -> usize {
        match &ending {
            Ending::Done(_) => {}
            // The next batch starts afresh, whatever has become of the file and the transaction.
            Ending::Fails(error) | Ending::Retry(error) if error.kind() != ErrorKind::Busy => {
                self.connection = None
            }
            _ => self.roll_back(),
        }
        self.queue.finish(items, ending)
    }

    /// Leaves the connection to the next worker of the database.
    fn leave_connection(&mut self) {
        if let Some(mut connection) = self.connection.take() {
            connection.native().options().timeout = self.databases.timeout;
            self.databases.reads.pool.keep_for_single_writes(connection);
        }
    }

    /// Waits for the next batch, unless the last one has only got the lock and left it to this one.
    fn take(&mut self, linger: Wait) -> Option<Vec<Item>> {
        if self.connection.as_ref().is_some_and(Connection::in_transaction) {
            self.queue.expire(None);
            if let Some(items) = self.queue.take(self.generation, &[Wait::none()]) {
                return Some(items);
            }
            self.roll_back();
        }
        let is_needless = self.queue.has_lone_caller();
        if !is_needless && self.threads.len() <= MAX_IDLE_THREADS {
            let first_job = Wait { jobs: 1, until: env::now() + IDLE_TIME };
            return self.queue.take(self.generation, &[linger, first_job]);
        }
        let wait = if is_needless { Wait::none() } else { linger };
        let items = self.queue.take(self.generation, &[wait]);
        if items.is_none() {
            self.leave_connection();
        }
        items
    }

    /// Ends the transaction, if there is one. If that fails, the connection is closed.
    fn roll_back(&mut self) {
        self.connection.take_if(|connection| connection.roll_back().is_err());
    }

    /// Runs the first of `items`, and removes the others. Returns `None` if the thread is
    /// abandoned.
    fn run_batch(&mut self, items: &mut Vec<Item>) -> Option<Ending> {
        self.keep_one_writer(items);
        let known = match self.look_up(items) {
            Ok(known) => known,
            Err(error) => return Some(Ending::Fails(error)),
        };
        let new = writes_to_run(items, &known);
        simulation::delay(Stage::Execute);
        let ran = if new.is_empty() { Ok(Vec::new()) } else { self.run_sql(&new)? };
        let results = match ran {
            Ok(results) => results,
            Err(error) => return Some(ending_of(error)),
        };
        // The write may only have used up its caller's share of the time.
        if let [Ran { result: Err(error), .. }] = &results[..]
            && error.kind() == ErrorKind::Timeout
            && self.caller.is_some_and(|caller| caller.runs_until < new[0].deadline)
        {
            self.roll_back();
            return Some(Ending::Done(Vec::new()));
        }
        if let [Ran { result: Err(error), .. }] = &results[..]
            && self.connection.as_ref().is_some_and(|connection| !connection.in_transaction())
        {
            return Some(Ending::TimesOut(new, error.clone()));
        }
        // The writes without a result have not run, and must not share the fate of the commit.
        if let Some(next) = new.get(results.len()) {
            items.retain(|item| item.place < next.place);
        }
        Some(match self.commit(&new, results) {
            Ok(results) => Ending::Done(merge_results(known, results)),
            Err(ending) => ending,
        })
    }

    /// Ends the batch before the first write of another token or of a member, if feeds name the
    /// writer of its commit. They derive its changes from its pages, which do not show who made which.
    fn keep_one_writer(&self, items: &mut Vec<Item>) {
        let first = items.first().and_then(|item| item.write().receipt.writer());
        if let Some(other) = items.iter().position(|item| item.write().receipt.writer() != first)
            && self.replica.consensus.system_database().records_writers(&self.queue.name)
        {
            items.truncate(other);
        }
    }

    /// The answers of the writes that must not take effect. Ends the batch before a write whose
    /// answer depends on an earlier one, and after one that stops its outbox.
    fn look_up(&self, items: &mut Vec<Item>) -> Result<Vec<Option<CommandResult>>> {
        let consensus = &self.replica.consensus;
        self.cancel.reason().map_or_else(|| consensus.leadership.check_leader(), Err)?;
        let mut lookups =
            Lookups::new(consensus.system_database(), &self.queue.name, consensus.log_time_us());
        let mut known = Vec::with_capacity(items.len());
        let mut is_stopped = false;
        for item in items.iter_mut() {
            let lookup = lookups.add(&item.write().receipt)?;
            // A request that is refused as a whole gets all of its errors at once.
            if is_stopped && !matches!(lookup, Lookup::Answered(Err(_))) {
                break;
            }
            match lookup {
                Lookup::Answered(answer) => {
                    is_stopped |= item.write().stops_outbox(&answer);
                    known.push(Some(answer));
                    continue;
                }
                Lookup::Repeated => break,
                Lookup::New => {}
                Lookup::Fails(error) => item.verdict = Some(error),
            }
            known.push(None);
            if item.verdict.is_some() && item.write().receipt.outbox.is_some() {
                break;
            }
        }
        items.truncate(known.len());
        Ok(known)
    }

    fn connect(&self) -> Result<Connection> {
        let pool = &self.databases.reads.pool;
        if let Some(kept) = pool.take_for_single_writes(&self.queue.name) {
            return Ok(kept);
        }
        let mount = pool.mount();
        let left =
            self.caller.map(|caller| caller.waits_until.saturating_duration_since(env::now()));
        let timeout = left.map_or(self.databases.timeout, |left| left.min(self.databases.timeout));
        let options =
            Options { timeout, consistency: Consistency::None, ..mount.default_options() };
        Connection::open(mount, &self.queue.name, options)
    }

    /// Leaves the transaction open. Returns `None` if the thread has been abandoned meanwhile.
    fn run_sql(&mut self, items: &[Item]) -> Option<Result<Vec<Ran>>> {
        let connection = match self.connection.take().map_or_else(|| self.connect(), Ok) {
            Ok(connection) => self.connection.insert(connection),
            Err(error) => return Some(Err(error)),
        };
        if let Some(caller) = self.caller {
            caller.limit_waits(connection);
        }
        let runs_until = self.caller.map(|caller| caller.runs_until);
        let requests = items.iter().map(|item| {
            let write = item.write();
            let statements = if item.verdict.is_some() { &[] } else { &write.statements[..] };
            Request {
                statements,
                steps: &write.steps,
                origin: write.origin(),
                deadline: runs_until.map_or(item.deadline, |until| until.min(item.deadline)),
                deferred: write.receipt.outbox.map(|_| &write.deferred),
                writer: write.receipt.device.as_ref().map(|device| device.name.as_str()),
            }
        });
        // No write is running while the lock is being taken.
        let position = Arc::new(AtomicUsize::new(usize::MAX));
        let cancel = self.cancel.clone();
        let thread = thread::current().id();
        self.queue.enter(Running {
            items: items.to_vec(),
            position: position.clone(),
            thread,
            cancel,
        });
        let requests = requests.collect::<Vec<_>>();
        let queue = self.queue;
        let lease_table = &self.databases.write_locks.lease_table;
        lease_table.begin_single_writes(&queue.name);
        connection.native().set_runs_single_writes();
        let results = connection.run_batch(&requests, &self.cancel, &position);
        lease_table.end_single_writes(&queue.name);
        self.queue.leave(self.generation).then_some(results)
    }

    /// Commits the transaction in which `items` have run, and returns their results with its log
    /// index.
    fn commit(&mut self, items: &[Item], ran: Vec<Ran>) -> Result<Vec<CommandResult>, Ending> {
        if items.is_empty() {
            // Lookups have answered the writes for which the lock was taken, if it was.
            self.roll_back();
        }
        let Some(connection) = self.connection.as_mut().filter(|_| !ran.is_empty()) else {
            return Ok(Vec::new());
        };
        let (receipts, results) = encode_receipts(items, ran)?;
        if let Some(caller) = self.caller {
            caller.limit_waits(connection);
        }
        let has_outbox_write = items.iter().any(|item| item.write().receipt.outbox.is_some());
        let index = match connection.commit(receipts.into()) {
            Err(_) if InjectedBug::AnswerBeforeCommit.is_active() => {
                self.replica.consensus.store().applied()
            }
            // A write from an outbox waits for the feed's consumer, however long that takes.
            Err(error)
                if error.code() == ErrorCode::BusyFeedFull
                    && error.retryable()
                    && has_outbox_write =>
            {
                return Err(Ending::Blames(error));
            }
            committed => committed.map_err(ending_of)?,
        };
        Ok(results.into_iter().map(|result| at_index(result, index)).collect())
    }
}

/// The `items` without a `known` answer, each with the deadline for its run.
fn writes_to_run(items: &[Item], known: &[Option<CommandResult>]) -> Vec<Item> {
    let unanswered = items.iter().zip(known).filter(|(_, answer)| answer.is_none());
    let mut new: Vec<_> = unanswered.map(|(item, _)| item.clone()).collect();
    let outbox_time = if new.len() > 1 { OUTBOX_SHARED_TIME } else { OUTBOX_ALONE_TIME };
    for item in &mut new {
        if item.write().receipt.outbox.is_some() {
            item.deadline = env::now() + outbox_time;
        } else if item.verdict.is_some() {
            item.deadline = item.deadline.max(env::now() + VERDICT_TIME);
        }
    }
    new
}

/// Fills the gaps among the `known` answers with the `committed` results, as far as those go.
fn merge_results(
    known: Vec<Option<CommandResult>>,
    committed: Vec<CommandResult>,
) -> Vec<Finished> {
    let mut committed = committed.into_iter();
    let next = |answer| match answer {
        Some(result) => Some(Finished { result, is_lookup: true }),
        None => Some(Finished { result: committed.next()?, is_lookup: false }),
    };
    known.into_iter().map_while(next).collect()
}

/// The results of `items`, after the receipts that store them. A verdict replaces the result of its
/// write.
fn encode_receipts(items: &[Item], ran: Vec<Ran>) -> Result<(Vec<u8>, Vec<CommandResult>), Ending> {
    let mut results = Vec::with_capacity(ran.len());
    let mut receipts = Receipts { skips_read_leases: true, ..Receipts::default() }.encode_to_vec();
    for (item, Ran { mut result, changed_keys }) in items.iter().zip(ran) {
        let mut receipt = item.write().receipt.clone();
        if let Some(verdict) = &item.verdict {
            result = Err(verdict.clone());
        } else if result.is_ok() && receipt.outbox.is_some() {
            receipt.changed_keys = changed_keys;
            result = Ok(outbox_result(changed_keys, 0));
        } else if let Err(error) = &result
            && receipt.outbox.is_some()
        {
            // An outbox must not lose a write to a full disk, or to the slowness of another.
            let may_be_delayed = error.kind() == ErrorKind::Timeout && items.len() > 1;
            if error.code() == ErrorCode::SQLITE_FULL || may_be_delayed {
                return Err(Ending::Blames(error.clone()));
            }
        }
        let is_transaction = !item.write().steps.is_empty();
        let limit = if is_transaction { MAX_OUTCOME_BYTES } else { MAX_WRITE_OUTCOME_BYTES };
        receipt.set_result(&result, limit.min(MAX_OUTCOME_BYTES.saturating_sub(receipts.len())));
        receipt.append_to(&mut receipts);
        results.push(result);
    }
    Ok((receipts, results))
}

/// Gives `result` its log index, for which a success needs at least one element.
fn at_index(result: CommandResult, index: u64) -> CommandResult {
    let mut results = result.map_err(|error| error.with_index(index))?;
    if results.is_empty() {
        results.push(ExecuteResult::default());
    }
    for result in &mut results {
        result.index = index;
    }
    Ok(results)
}

/// What follows from an error of the whole transaction.
fn ending_of(error: Error) -> Ending {
    match (error.code(), error.kind()) {
        _ if error.effect() == Effect::Unknown => Ending::Fails(error),
        // The decider has refused a condition or a receipt. The next lookup finds the latter.
        _ if error.index().is_some() => Ending::Rejects(error),
        _ if error.has_cause(ConflictCause::StaleBase) => Ending::Retry(error),
        _ if error.has_cause(ConflictCause::SnapshotLost) => Ending::Retry(error),
        // Other writes may fit, and one that acknowledges must not fail with them.
        (ErrorCode::BusyFeedFull | ErrorCode::ConfigFeed, _) => Ending::Rejects(error),
        (ErrorCode::DatabaseReplaced, _) | (_, ErrorKind::Busy) => Ending::Retry(error),
        // A write that deletes data may fit without the others.
        (ErrorCode::SQLITE_FULL, ErrorKind::Sql) => Ending::Blames(error),
        (_, ErrorKind::Constraint) => Ending::Rejects(error),
        _ => Ending::Fails(error),
    }
}
