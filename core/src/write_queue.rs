//! [`WriteQueue`]: writes whose callers do not wait. While one group is in flight the next
//! accumulates, so hundreds share one log entry and one round trip.
//!
//! Groups are sent one at a time to preserve call order. An unanswered group is resent with the
//! same request IDs.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::ExecuteResult;
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::consensus::{MAX_BYTES, MAX_COMMANDS, stopped_maybe_applied};
use quorumlite_cluster::{ClusterCore, GroupedWrite};
use quorumlite_sqlite::CommandResult;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Writes that may be under way; more wait outside.
const WRITES: usize = 16_384;
/// Their bytes. One write may have more.
const BYTES: usize = 16 << 20;
/// How long closing waits until all are written.
const CLOSE_WAIT: Duration = Duration::from_secs(5);

type Outcome = Option<Result<ExecuteResult>>;

/// A write accepted by [`Node::enqueue`](crate::Node::enqueue). Dropping this does not cancel the
/// write.
#[derive(Clone)]
pub struct QueuedWrite {
    outcome: watch::Receiver<Outcome>,
}

impl QueuedWrite {
    /// Waits until the write is durable on a majority and applied, and returns its result. It can
    /// be called repeatedly.
    ///
    /// # Errors
    /// As [`Node::execute`](crate::Node::execute), of this write alone. It is tried until there is an answer, so there is no `Timeout`;
    /// `Closed` and `STOPPED_MAYBE_APPLIED` where the node is closed or stops before.
    pub async fn wait(&self) -> Result<ExecuteResult> {
        match self.outcome.clone().wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().unwrap_or_else(|| Err(Error::closed())),
            Err(_) => Err(stopped_maybe_applied(&Error::closed())),
        }
    }

    /// What it did, if that is known by now.
    pub fn outcome(&self) -> Option<Result<ExecuteResult>> {
        self.outcome.borrow().clone()
    }
}

impl fmt::Debug for QueuedWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueuedWrite").field("outcome", &self.outcome.borrow()).finish()
    }
}

/// The queue of one handle.
#[derive(Default)]
pub(crate) struct WriteQueue {
    state: Mutex<State>,
    /// All writes whose numbers are below this have their outcomes.
    settled: watch::Sender<u64>,
    /// Nobody waits any longer for what is under way.
    given_up: CancellationToken,
}

#[derive(Default)]
struct State {
    /// In the order of their numbers.
    waiting: VecDeque<Waiting>,
    next_number: u64,
    /// So many of `waiting`, the first ones, have been let in.
    let_in: usize,
    /// Those that were let in and have no outcome yet, and their bytes.
    open: usize,
    open_bytes: usize,
    /// The number of the first write that was sent and has no outcome yet.
    sent: Option<u64>,
    /// Somebody sends them.
    running: bool,
    closed: bool,
    /// What was lost by closing; told once.
    loss: Option<Error>,
}

struct Waiting {
    number: u64,
    write: GroupedWrite,
    outcome: watch::Sender<Outcome>,
    /// Told when it is let in.
    entered: Option<oneshot::Sender<()>>,
}

impl Waiting {
    fn size(&self) -> usize {
        self.write.statement.size()
    }
}

impl WriteQueue {
    /// Appends a write, and starts the sender if it is idle. `session` advances as writes are applied.
    pub(crate) fn enter(
        self: &Arc<Self>,
        write: GroupedWrite,
        core: &Arc<ClusterCore>,
        session: &Arc<AtomicU64>,
        runtime: &env::Spawner,
    ) -> Result<Entering> {
        let (outcome, receiver) = watch::channel(None);
        let (tell, entered) = oneshot::channel();
        let mut state = self.state.lock();
        if state.closed {
            return Err(Error::closed());
        }
        let number = state.next_number;
        state.next_number += 1;
        state.waiting.push_back(Waiting { number, write, outcome, entered: Some(tell) });
        state.let_in();
        if !state.running {
            state.running = true;
            let (core, queue, session) = (core.clone(), self.clone(), session.clone());
            runtime.spawn(async move { queue.send_all(&core, &session).await });
        }
        drop(state);
        let place = QueueSlot { queue: self.clone(), number: Some(number) };
        Ok(Entering { write: QueuedWrite { outcome: receiver }, entered, place })
    }

    /// Waits until every write that is queued now has its result.
    pub(crate) async fn flush(&self, deadline: Instant) -> Result<()> {
        let number = self.state.lock().next_number;
        let mut settled = self.settled.subscribe();
        let all = settled.wait_for(|settled| *settled >= number);
        match env::timeout_at(deadline, all).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::new(
                ErrorKind::Timeout,
                "TIMEOUT_QUEUE",
                "not all enqueued writes were written before the deadline; they go on: wait again",
            )),
        }
    }
}

impl Entering {
    /// Waits until the queue has capacity for the write.
    pub(crate) async fn admitted(self, deadline: Instant) -> Result<QueuedWrite> {
        let Entering { write, mut entered, mut place } = self;
        let let_in = match entered.try_recv() {
            Ok(()) => Some(true),
            Err(TryRecvError::Closed) => Some(false),
            Err(TryRecvError::Empty) => {
                let entered = env::timeout_at(deadline, entered).await;
                entered.ok().map(|told| told.is_ok())
            }
        };
        match let_in {
            Some(true) => {}
            Some(false) => return Err(Error::closed()),
            // It may have been let in just now.
            None if place.leave() => return Err(queue_full()),
            None => {}
        }
        place.keep();
        Ok(write)
    }
}

/// A write that has its place in the queue, and waits to be let in.
pub(crate) struct Entering {
    write: QueuedWrite,
    entered: oneshot::Receiver<()>,
    place: QueueSlot,
}

/// Leaves the queue when it is dropped, if it was not let in.
struct QueueSlot {
    queue: Arc<WriteQueue>,
    number: Option<u64>,
}

impl QueueSlot {
    fn keep(&mut self) {
        self.number = None;
    }

    /// Whether the write has left the queue; not where it was let in.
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
        // A smaller one may be next now.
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
    /// Lets in what there is space for, in order.
    fn let_in(&mut self) {
        while let Some(next) = self.waiting.get_mut(self.let_in) {
            let size = next.size();
            if self.open > 0 && (self.open >= WRITES || self.open_bytes + size > BYTES) {
                return;
            }
            if let Some(entered) = next.entered.take() {
                // Who does not wait any more has left the queue, or is just about to see that he cannot.
                _ = entered.send(());
            }
            self.let_in += 1;
            self.open += 1;
            self.open_bytes += size;
        }
    }

    /// Takes the writes that go together next.
    fn take_group(&mut self) -> Vec<Waiting> {
        let mut bytes = 0;
        let next = self.waiting.iter().take(self.let_in.min(MAX_COMMANDS));
        let fits = next.enumerate().take_while(|(i, next)| {
            bytes += next.size();
            *i == 0 || bytes <= MAX_BYTES
        });
        let count = fits.count();
        let group: Vec<_> = self.waiting.drain(..count).collect();
        self.let_in -= group.len();
        self.sent = group.first().map(|first| first.number);
        group
    }
}

impl WriteQueue {
    /// Sends one group after the other, until none is left.
    async fn send_all(&self, core: &ClusterCore, session: &AtomicU64) {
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
            let (writes, outcomes): (Vec<_>, Vec<_>) =
                group.into_iter().map(|waiting| (waiting.write, waiting.outcome)).unzip();
            let results = tokio::select! {
                biased;
                results = core.writes.execute_group(&writes, env::now() + FOREVER) => results,
                () = self.given_up.cancelled() => {
                    vec![Err(stopped_maybe_applied(&Error::closed())); writes.len()]
                }
            };
            for (outcome, result) in outcomes.iter().zip(results) {
                core.counters.wrote(&result);
                settle(outcome, result, session);
            }
            let mut state = self.state.lock();
            state.sent = None;
            state.open -= writes.len();
            state.open_bytes -= size;
            state.let_in();
            self.publish(&state);
        }
    }

    /// Says up to where all have their outcomes.
    fn publish(&self, state: &State) {
        let first = state.waiting.front().map(|waiting| waiting.number);
        self.settled.send_replace(state.sent.or(first).unwrap_or(state.next_number));
    }

    /// Takes no more writes, and gives those that it has some time.
    pub(crate) async fn close(&self) {
        let upto = {
            let mut state = self.state.lock();
            state.closed = true;
            // Their callers are told so.
            let let_in = state.let_in;
            state.waiting.truncate(let_in);
            self.publish(&state);
            state.next_number
        };
        let mut settled = self.settled.subscribe();
        let all = settled.wait_for(|settled| *settled >= upto);
        if env::timeout(CLOSE_WAIT, all).await.is_ok() {
            return;
        }
        let mut state = self.state.lock();
        if state.open == 0 {
            return;
        }
        let unsent = std::mem::take(&mut state.waiting);
        let sent = state.open - unsent.len();
        (state.let_in, state.open) = (0, sent);
        state.open_bytes -= unsent.iter().map(Waiting::size).sum::<usize>();
        let error = lost(unsent.len(), sent);
        tracing::warn!(%error, "closing does not wait for enqueued writes any longer");
        state.loss = Some(error);
        self.publish(&state);
        drop(state);
        self.given_up.cancel();
        for waiting in unsent {
            waiting.outcome.send_replace(Some(Err(Error::closed())));
        }
    }

    /// What was lost by closing, if that was not told before.
    pub(crate) fn take_loss(&self) -> Option<Error> {
        self.state.lock().loss.take()
    }
}

fn settle(outcome: &watch::Sender<Outcome>, result: CommandResult, session: &AtomicU64) {
    let result = result.and_then(|mut results| results.pop().ok_or_else(Error::closed));
    let index = match &result {
        Ok(done) => Some(done.index),
        Err(error) => error.index(),
    };
    session.fetch_max(index.unwrap_or(0), Ordering::AcqRel);
    if let Err(error) = &result
        && outcome.receiver_count() == 0
    {
        tracing::warn!(%error, code = error.code(), "an enqueued write failed, and nobody waits for it");
    }
    outcome.send_replace(Some(result));
}

fn queue_full() -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_QUEUE",
        format!(
            "{WRITES} writes or {} MiB are in the queue of this handle, which is the most, and there was no room \
             before the deadline: this one was not taken. Enqueue it later",
            BYTES >> 20
        ),
    )
}

fn lost(unsent: usize, sent: usize) -> Error {
    Error::new(
        ErrorKind::Timeout,
        "QUEUE_NOT_WRITTEN",
        format!(
            "the node is closed, but not all enqueued writes were written in time: {unsent} were not sent, and \
             {sent} were on their way and may be applied"
        ),
    )
}
