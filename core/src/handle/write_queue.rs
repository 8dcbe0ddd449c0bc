//! [`WriteQueues`]: writes whose callers do not wait. While one group is in flight the next
//! accumulates, so hundreds share one log entry and one round trip.
//!
//! A database's groups are sent one at a time to preserve call order. An unanswered group is resent
//! with the same request IDs.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorumlite_base::boxed::Boxed;
use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::{MAX_GROUP_BYTES, MAX_GROUP_WRITES, Write};
use quorumlite_consensus::stopped_maybe_applied;
use quorumlite_sqlite::PerDatabase;
use quorumlite_system::CommandResult;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::write_failures::{Waiters, WriteFailures};

/// The queue's capacity in writes. Further writes wait for admission.
const CAPACITY: usize = 16_384;
/// The capacity in bytes. A single write may exceed it.
const CAPACITY_BYTES: usize = 16 << 20;
/// How long closing waits for the queue to drain.
const CLOSE_WAIT: Duration = Duration::from_secs(5);

type Outcome = Option<Result<ExecuteResult>>;

/// Sends independent writes that fit in one commit.
pub(crate) trait GroupSender: Send + Sync + 'static {
    /// Applies `writes` in order, each exactly once, and returns a result for each. Later reads see
    /// them. This works while the handle closes.
    fn send_group<'a>(
        &'a self,
        database: &'a str,
        writes: Vec<Write>,
        deadline: Instant,
    ) -> Boxed<'a, Vec<CommandResult>>;
}

/// A write accepted by [`Database::enqueue`](crate::Database::enqueue). Dropping this does not cancel the
/// write.
#[derive(Clone)]
pub struct QueuedWrite {
    outcome: watch::Receiver<Outcome>,
    waiters: Waiters,
}

impl QueuedWrite {
    /// Waits until the write is durable on a majority and applied, and returns its result. It can
    /// be called repeatedly. `flush` and `close` do not report an error that this returns.
    ///
    /// # Errors
    /// As [`Database::execute`](crate::Database::execute), but the write is retried without a timeout.
    /// `Closed` or `STOPPED_MAYBE_APPLIED` if the node closes or stops first.
    pub async fn wait(&self) -> Result<ExecuteResult> {
        let waiter = self.waiters.enter();
        let result = match self.outcome.clone().wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().unwrap_or_else(|| Err(Error::closed())),
            Err(_) => Err(stopped_maybe_applied(&Error::closed())),
        };
        waiter.finish();
        result
    }

    /// The write's result, if it is already known. Getting it counts as waiting for it.
    pub fn outcome(&self) -> Option<Result<ExecuteResult>> {
        self.outcome.borrow().clone().inspect(|_| self.waiters.enter().finish())
    }

    /// Whether the write has a result.
    pub fn is_done(&self) -> bool {
        self.outcome.borrow().is_some()
    }
}

impl fmt::Debug for QueuedWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueuedWrite").field("outcome", &self.outcome.borrow()).finish()
    }
}

/// The queues of one handle. Each database has its own, so that a locked one does not delay the
/// others.
#[derive(Default)]
pub(crate) struct WriteQueues {
    all: PerDatabase<WriteQueue>,
    is_closed: Mutex<bool>,
    /// The error for writes lost on closing.
    loss: Mutex<Option<Error>>,
    failures: Arc<WriteFailures>,
}

impl WriteQueues {
    /// Appends a write to the queue of `database`.
    pub(crate) fn enter(
        &self,
        database: &Arc<str>,
        write: Write,
        sender: &(impl GroupSender + Clone),
        runtime: &env::Spawner,
    ) -> Result<PendingAdmission> {
        let is_closed = self.is_closed.lock();
        if *is_closed {
            return Err(Error::closed());
        }
        Ok(self.queue_of(database).enter(database, write, sender, runtime))
    }

    /// Waits until every write that is queued for `database` now has its result, and reports the
    /// failures that nobody has waited for.
    pub(crate) async fn flush(&self, database: &str, deadline: Instant) -> Result<()> {
        let queue = self.queue_of(database);
        let reported = queue.reported.subscribe();
        queue.flush(deadline).await?;
        queue.reported.send_if_modified(|last| {
            let Err(error) = self.failures.report(database) else { return false };
            *last = Some(error);
            true
        });
        let last = reported.borrow();
        last.clone().filter(|_| last.has_changed()).map_or(Ok(()), Err)
    }

    fn queue_of(&self, database: &str) -> Arc<WriteQueue> {
        let new = || WriteQueue { failures: self.failures.clone(), ..WriteQueue::default() };
        self.all.get(database, new)
    }

    /// Rejects new writes and waits a limited time for admitted ones.
    pub(crate) async fn close(&self) {
        *self.is_closed.lock() = true;
        let all = self.all.all();
        let losses = join_all(all.iter().map(|queue| queue.close())).await;
        let (unsent, sent) = losses.into_iter().fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
        if unsent + sent > 0 {
            let error = lost(unsent, sent);
            tracing::warn!(%error, "timed out waiting for enqueued writes while closing");
            *self.loss.lock() = Some(error);
        }
    }

    /// Returns, once, the error for writes that were lost on closing or have failed unnoticed.
    pub(crate) fn take_loss(&self) -> Option<Error> {
        let failure = self.failures.report_all().err();
        match (self.loss.lock().take(), failure) {
            (Some(loss), Some(failure)) => {
                Some(loss.with_advice(format_args!("before that, {}", failure.message())))
            }
            (loss, failure) => loss.or(failure),
        }
    }
}

/// Its sender task keeps it alive while it has writes.
#[derive(Default)]
struct WriteQueue {
    state: Mutex<State>,
    /// All writes numbered below this have finished.
    settled: watch::Sender<u64>,
    /// Cancelled when closing stops waiting for the group in flight.
    abandoned: CancellationToken,
    failures: Arc<WriteFailures>,
    /// The last report of failures. Every flush in progress returns it, because any of their
    /// callers may have made those writes.
    reported: watch::Sender<Option<Error>>,
}

#[derive(Default)]
struct State {
    /// Sorted by number.
    waiting: VecDeque<Waiting>,
    next_number: u64,
    /// The length of the admitted prefix of `waiting`.
    let_in: usize,
    /// The number of admitted, unfinished writes.
    open: usize,
    open_bytes: usize,
    /// The number of the first write that was sent and has no outcome yet.
    sent: Option<u64>,
    /// The sender task is running.
    running: bool,
}

struct Waiting {
    number: u64,
    write: Write,
    outcome: watch::Sender<Outcome>,
    waiters: Waiters,
    /// Notified on admission.
    entered: Option<oneshot::Sender<()>>,
}

impl Waiting {
    fn size(&self) -> usize {
        bytes_of(&self.write)
    }
}

impl WriteQueue {
    /// Appends a write, and starts the sender if it is idle.
    fn enter(
        self: &Arc<Self>,
        database: &Arc<str>,
        write: Write,
        sender: &(impl GroupSender + Clone),
        runtime: &env::Spawner,
    ) -> PendingAdmission {
        let (outcome, receiver) = watch::channel(None);
        let (notify, entered) = oneshot::channel();
        let waiters = Waiters::default();
        let queued = QueuedWrite { outcome: receiver, waiters: waiters.clone() };
        let mut state = self.state.lock();

        let number = state.next_number;
        state.next_number += 1;
        state.waiting.push_back(Waiting { number, write, outcome, waiters, entered: Some(notify) });
        state.let_in();
        if !state.running {
            state.running = true;
            let queue = self.clone();
            let database = database.clone();
            let sender = sender.clone();
            runtime.spawn(async move { queue.send_all(&database, &sender).await });
        }
        drop(state);
        let slot = QueueSlot { queue: self.clone(), number: Some(number) };
        PendingAdmission { write: queued, entered, slot }
    }

    /// Waits until every write that is queued now has its result.
    async fn flush(&self, deadline: Instant) -> Result<()> {
        let number = self.state.lock().next_number;
        let mut settled = self.settled.subscribe();
        let all = settled.wait_for(|settled| *settled >= number);
        match env::timeout_at(deadline, all).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::new(
                ErrorCode::Timeout,
                "timed out waiting for the enqueued writes; they remain queued: call flush again",
            )
            .with_effect(Effect::Unknown)),
        }
    }
}

impl PendingAdmission {
    /// Waits until the queue has capacity for the write.
    pub(crate) async fn admitted(self, deadline: Instant) -> Result<QueuedWrite> {
        let PendingAdmission { write, mut entered, mut slot } = self;
        let let_in = match entered.try_recv() {
            Ok(()) => Some(true),
            Err(TryRecvError::Closed) => Some(false),
            Err(TryRecvError::Empty) => {
                let entered = env::timeout_at(deadline, entered).await;
                entered.ok().map(|received| received.is_ok())
            }
        };
        match let_in {
            Some(true) => {}
            Some(false) => return Err(Error::closed()),
            // The write may have been admitted just now.
            None if slot.leave() => return Err(queue_full()),
            None => {}
        }
        slot.keep();
        Ok(write)
    }
}

/// A write that has its position in the queue and waits for admission.
pub(crate) struct PendingAdmission {
    write: QueuedWrite,
    entered: oneshot::Receiver<()>,
    slot: QueueSlot,
}

/// Removes the write from the queue on drop, unless it was admitted.
struct QueueSlot {
    queue: Arc<WriteQueue>,
    number: Option<u64>,
}

impl QueueSlot {
    fn keep(&mut self) {
        self.number = None;
    }

    /// Removes the write unless it was admitted. Returns whether it did.
    fn leave(&mut self) -> bool {
        let Some(number) = self.number.take() else { return false };
        let mut state = self.queue.state.lock();
        let Ok(at) = state.waiting.binary_search_by_key(&number, |w| w.number) else {
            return false;
        };
        if at < state.let_in {
            return false;
        }
        state.waiting.remove(at);
        // The next write may be small enough to fit.
        state.let_in();
        self.queue.publish(&state);
        true
    }
}

impl Drop for QueueSlot {
    fn drop(&mut self) {
        self.leave();
    }
}

impl State {
    /// Admits writes in order while they fit.
    fn let_in(&mut self) {
        while let Some(next) = self.waiting.get_mut(self.let_in) {
            let size = next.size();
            if self.open > 0 && (self.open >= CAPACITY || self.open_bytes + size > CAPACITY_BYTES) {
                return;
            }
            if let Some(entered) = next.entered.take() {
                // A caller that has just stopped waiting will find that the write was admitted.
                _ = entered.send(());
            }
            self.let_in += 1;
            self.open += 1;
            self.open_bytes += size;
        }
    }

    /// Takes the next group to send.
    fn take_group(&mut self) -> Vec<Waiting> {
        let count = group_len(self.waiting.iter().take(self.let_in).map(|next| &next.write));
        let group: Vec<_> = self.waiting.drain(..count).collect();
        self.let_in -= group.len();
        self.sent = group.first().map(|first| first.number);
        group
    }
}

impl WriteQueue {
    /// Sends one group after the other, until none is left.
    async fn send_all(&self, database: &str, sender: &dyn GroupSender) {
        loop {
            let group = {
                let mut state = self.state.lock();
                let group = state.take_group();
                if group.is_empty() {
                    state.running = false;
                    return;
                }
                group
            };
            let size: usize = group.iter().map(Waiting::size).sum();
            let (writes, outcomes): (Vec<_>, Vec<_>) = group
                .into_iter()
                .map(|waiting| (waiting.write, (waiting.outcome, waiting.waiters)))
                .unzip();
            let results = tokio::select! {
                biased;
                results = sender.send_group(database, writes, env::now() + FOREVER) => results,
                () = self.abandoned.cancelled() => {
                    vec![Err(stopped_maybe_applied(&Error::closed())); outcomes.len()]
                }
            };
            for ((outcome, waiters), result) in outcomes.iter().zip(results) {
                let result = only_result(result);
                // Closing reports the writes that it has abandoned.
                if let Err(error) = &result
                    && !self.abandoned.is_cancelled()
                {
                    self.failures.add(database, error.clone(), waiters.clone());
                }
                settle(outcome, result);
            }
            let mut state = self.state.lock();
            state.sent = None;
            state.open -= outcomes.len();
            state.open_bytes -= size;
            state.let_in();
            self.publish(&state);
        }
    }

    /// Publishes the number of the first unfinished write.
    fn publish(&self, state: &State) {
        let first = state.waiting.front().map(|waiting| waiting.number);
        self.settled.send_replace(state.sent.or(first).unwrap_or(state.next_number));
    }

    /// Waits a limited time for the admitted writes. Returns how many are unsent then, and how many
    /// in flight.
    async fn close(&self) -> (usize, usize) {
        let upto = {
            let mut state = self.state.lock();

            // Writes that are not yet admitted fail with `Closed`.
            let let_in = state.let_in;
            state.waiting.truncate(let_in);
            self.publish(&state);
            state.next_number
        };
        let mut settled = self.settled.subscribe();
        let all = settled.wait_for(|settled| *settled >= upto);
        if env::timeout(CLOSE_WAIT, all).await.is_ok() {
            return (0, 0);
        }
        let mut state = self.state.lock();
        let unsent = std::mem::take(&mut state.waiting);
        let sent = state.open - unsent.len();
        state.let_in = 0;
        state.open = sent;
        state.open_bytes -= unsent.iter().map(Waiting::size).sum::<usize>();
        self.publish(&state);
        drop(state);
        self.abandoned.cancel();
        for waiting in &unsent {
            waiting.outcome.send_replace(Some(Err(Error::closed())));
        }
        (unsent.len(), sent)
    }
}

/// How many of the first `writes` fit in one commit. The first always does.
pub(crate) fn group_len<'a>(writes: impl Iterator<Item = &'a Write>) -> usize {
    let mut bytes = 0;
    let fits = writes.take(MAX_GROUP_WRITES).enumerate().take_while(|(i, write)| {
        bytes += bytes_of(write);
        *i == 0 || bytes <= MAX_GROUP_BYTES
    });
    fits.count()
}

fn bytes_of(write: &Write) -> usize {
    write.statements.iter().map(Statement::size).sum()
}

/// The result of a write with one statement.
pub(crate) fn only_result(result: CommandResult) -> Result<ExecuteResult> {
    result?
        .pop()
        .ok_or_else(|| Error::new(ErrorCode::MalformedMessage, "the write returned no result"))
}

fn settle(outcome: &watch::Sender<Outcome>, result: Result<ExecuteResult>) {
    if let Err(error) = &result
        && outcome.receiver_count() == 0
    {
        tracing::warn!(%error, code = %error.code(), "an enqueued write failed with no caller waiting");
    }
    outcome.send_replace(Some(result));
}

fn queue_full() -> Error {
    Error::new(
        ErrorCode::BusyLimit,
        format!(
            "the write queue stayed full ({CAPACITY} writes or {} MiB) until the deadline, so this \
             write was not queued: enqueue it later",
            CAPACITY_BYTES >> 20
        ),
    )
}

fn lost(unsent: usize, sent: usize) -> Error {
    Error::new(
        ErrorCode::TimeoutMaybeApplied,
        format!(
            "the node is closed, but not all enqueued writes were written in time: {unsent} were \
             not sent, and {sent} were in flight and may be applied"
        ),
    )
    .with_effect(Effect::Unknown)
}
