//! [`Worker`]: the thread that runs the writes of one database, many in each transaction.
//!
//! It is an ordinary client of the write lock. It looks each write up in the system database first, and
//! the decider checks the same again, so a stale lookup only makes the batch run once more.
//!
//! A batch ends once its commit is applied here. Its jobs then wait for the holders of read leases.
//!
//! One commit is in flight at a time, since a sync costs the same for any number of callers. Callers that
//! are split over two commits would stay split, so the next batch lingers for those just answered.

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
use quorumlite_sqlite::{Connection, Request};
use quorumlite_system::proto::Receipts;
use quorumlite_system::{CommandResult, Lookup, Lookups};
use quorumlite_vfs::Options;

use super::queue::{Ending, Item, Queue, Running};
use crate::databases::Databases;
use crate::replica::Replica;

/// The thread ends, and closes its connection, after this long without a write.
const IDLE_TIME: Duration = Duration::from_secs(5);
/// A batch lingers for at most one and a half times the duration of the last one, and this.
const MAX_LINGER: Duration = Duration::from_millis(5);
/// The pause before a batch runs again grows by the first value each time, up to the second.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(50));
/// The stored results of a write may have this many bytes, and those of a transaction or a whole commit
/// the second number. Larger ones are dropped.
const MAX_OUTCOME_BYTES: (usize, usize) = (16 << 10, 4 << 20);
/// How long a write from an outbox may run among others, and alone. Only the second timeout rejects it.
/// The first is shorter than an attempt, whose job must still be in the queue to run alone.
const OUTBOX_TIMES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(10));
/// How long a write that only records its error waits for the lock, even after its deadline.
const VERDICT_TIME: Duration = Duration::from_millis(100);

pub(super) struct Worker<'a> {
    replica: &'a Replica,
    databases: &'a Databases,
    queue: &'a Queue,
    generation: u64,
    cancel: Cancel,
    connection: Option<Connection>,
}

impl<'a> Worker<'a> {
    pub(super) fn new(
        replica: &'a Replica,
        databases: &'a Databases,
        queue: &'a Queue,
        generation: u64,
        cancel: Cancel,
    ) -> Worker<'a> {
        Worker { replica, databases, queue, generation, cancel, connection: None }
    }

    /// Returns when the queue is idle, or this thread has been abandoned.
    pub(super) fn run(&mut self) {
        let mut linger = (env::now(), 0);
        let mut delay = Duration::ZERO;
        while let Some(mut items) = self.take(linger) {
            let begun = env::now();
            let Some(ending) = self.run_batch(&mut items) else { return };
            let retries = matches!(ending, Ending::Retry(_));
            match &ending {
                Ending::Done(_) => {}
                // The next batch starts afresh, whatever has become of the file and the transaction.
                Ending::Fails(error) | Ending::Retry(error) if error.kind() != ErrorKind::Busy => {
                    self.connection = None
                }
                _ => _ = self.connection.take_if(|connection| connection.roll_back().is_err()),
            }
            let expected = self.queue.finish(&items, ending);
            linger = (env::now() + (env::since(begun) * 3 / 2).min(MAX_LINGER), expected);
            if retries {
                env::block_for(delay.saturating_sub(env::since(begun)));
            }
            delay =
                if retries { (delay + RETRY_DELAYS.0).min(RETRY_DELAYS.1) } else { Duration::ZERO };
        }
    }

    /// Waits for the next batch, unless the last one has only got the lock and left it to this one.
    fn take(&mut self, linger: (Instant, usize)) -> Option<Vec<Item>> {
        if let Some(connection) = self.connection.as_mut().filter(|it| it.in_transaction()) {
            self.queue.expire(None);
            let items = self.queue.take(self.generation, [(env::now(), 0); 2]);
            if items.is_some() {
                return items;
            } else if connection.roll_back().is_err() {
                self.connection = None;
            }
        }
        self.queue.take(self.generation, [linger, (env::now() + IDLE_TIME, 1)])
    }

    /// Runs the first of `items`, and removes the others. Returns `None` if the thread is abandoned.
    fn run_batch(&mut self, items: &mut Vec<Item>) -> Option<Ending> {
        let mut known = match self.look_up(items) {
            Ok(known) => known,
            Err(error) => return Some(Ending::Fails(error)),
        };
        let mut new: Vec<_> = items
            .iter()
            .zip(&known)
            .filter(|(_, it)| it.is_none())
            .map(|(it, _)| it.clone())
            .collect();
        let time = if new.len() > 1 { OUTBOX_TIMES.0 } else { OUTBOX_TIMES.1 };
        for item in &mut new {
            if item.write().receipt.outbox.is_some() {
                item.deadline = env::now() + time;
            } else if item.verdict.is_some() {
                item.deadline = item.deadline.max(env::now() + VERDICT_TIME);
            }
        }
        simulation::delay(Stage::Execute);
        let ran = if new.is_empty() { Ok(Vec::new()) } else { self.run_sql(&new)? };
        if let Ok([Err(error)]) = ran.as_deref()
            && self.connection.as_ref().is_some_and(|it| !it.in_transaction())
        {
            return Some(Ending::TimesOut(new, error.clone()));
        }
        // The writes without a result have not run, and must not share the fate of the commit.
        if let Some(next) = ran.as_ref().ok().and_then(|results| new.get(results.len())) {
            items.retain(|item| item.place < next.place);
        }
        let committed = ran.map_err(ending_of).and_then(|results| self.commit(&new, results));
        Some(committed.map_or_else(
            |ending| ending,
            |results| {
                let mut results = results.into_iter().map(|result| (result, false));
                let next =
                    |known: Option<_>| known.map(|known| (known, true)).or_else(|| results.next());
                Ending::Done(known.drain(..).map_while(next).collect())
            },
        ))
    }

    /// The answers of the writes that must not take effect. Ends the batch before a write whose answer
    /// depends on an earlier one.
    fn look_up(&self, items: &mut Vec<Item>) -> Result<Vec<Option<CommandResult>>> {
        let consensus = &self.replica.consensus;
        self.cancel.reason().map_or_else(|| consensus.leadership.check_leader(), Err)?;
        let mut lookups =
            Lookups::new(consensus.database(), &self.queue.name, consensus.log_time_us());
        let mut known = Vec::with_capacity(items.len());
        for item in items.iter_mut() {
            known.push(match lookups.add(&item.write().receipt)? {
                Lookup::Answered(answer) => Some(answer),
                Lookup::Repeated => break,
                Lookup::New => None,
                Lookup::Fails(error) => {
                    item.verdict = Some(error);
                    None
                }
            });
        }
        items.truncate(known.len());
        Ok(known)
    }

    /// Leaves the transaction open. Returns `None` if the thread has been abandoned meanwhile.
    fn run_sql(&mut self, items: &[Item]) -> Option<Result<Vec<CommandResult>>> {
        let timeout = self.databases.timeout;
        let mount = self.databases.reads.pool.mount();
        let options =
            Options { timeout, consistency: Consistency::None, ..mount.default_options() };
        let connection = match self
            .connection
            .take()
            .map_or_else(|| Connection::open(mount, &self.queue.name, options), Ok)
        {
            Ok(connection) => self.connection.insert(connection),
            Err(error) => return Some(Err(error)),
        };
        let requests = items.iter().map(|item| {
            let write = item.write();
            let statements = if item.verdict.is_some() { &[] } else { &write.statements[..] };
            Request {
                statements,
                steps: &write.steps,
                origin: write.origin(),
                deadline: item.deadline,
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

    /// Commits the transaction with the `results` of `items`, and gives those their log index.
    fn commit(
        &mut self,
        items: &[Item],
        mut results: Vec<CommandResult>,
    ) -> Result<Vec<CommandResult>, Ending> {
        if items.is_empty() {
            // Lookups have answered the writes for which the lock was taken, if it was.
            self.connection.take_if(|connection| connection.roll_back().is_err());
        }
        let Some(connection) = self.connection.as_mut().filter(|_| !results.is_empty()) else {
            return Ok(results);
        };
        let mut receipts =
            Receipts { skips_read_leases: true, ..Receipts::default() }.encode_to_vec();
        for (item, result) in items.iter().zip(&mut results) {
            let mut receipt = item.write().receipt.clone();
            match (&item.verdict, &result) {
                (Some(verdict), _) => *result = Err(verdict.clone()),
                // An outbox must not lose a write to a full disk, or to the slowness of another.
                (None, Err(error))
                    if receipt.outbox.is_some()
                        && (error.code() == ErrorCode::SQLITE_FULL
                            || error.kind() == ErrorKind::Timeout && items.len() > 1) =>
                {
                    return Err(Ending::Blames(error.clone()));
                }
                _ => {}
            }
            let (small, large) = MAX_OUTCOME_BYTES;
            let limit = if item.write().steps.is_empty() { small } else { large };
            receipt.set_result(result, limit.min(large.saturating_sub(receipts.len())));
            receipt.append_to(&mut receipts);
        }
        let index = match connection.commit(receipts.into()) {
            Err(_) if InjectedBug::AnswerBeforeCommit.is_active() => {
                self.replica.consensus.store().applied()
            }
            committed => committed.map_err(ending_of)?,
        };
        let at_index = |mut results: Vec<ExecuteResult>| {
            results.resize_with(results.len().max(1), ExecuteResult::default);
            for result in &mut results {
                result.index = index;
            }
            results
        };
        Ok(results
            .into_iter()
            .map(|it| it.map(at_index).map_err(|error| error.with_index(index)))
            .collect())
    }
}

/// What follows from an error of the whole transaction.
fn ending_of(error: Error) -> Ending {
    match (error.code(), error.kind()) {
        _ if error.effect() == Effect::Unknown => Ending::Fails(error),
        // The decider has refused a condition or a receipt. The next lookup finds the latter.
        _ if error.index().is_some() => Ending::Rejects(error),
        _ if error.has_cause(ConflictCause::StaleBase) => Ending::Retry(error),
        _ if error.has_cause(ConflictCause::SnapshotLost) => Ending::Retry(error),
        (ErrorCode::DatabaseReplaced, _) | (_, ErrorKind::Busy) => Ending::Retry(error),
        // A write that deletes data may fit without the others.
        (ErrorCode::SQLITE_FULL, ErrorKind::Sql) => Ending::Blames(error),
        (_, ErrorKind::Constraint) => Ending::Rejects(error),
        _ => Ending::Fails(error),
    }
}
