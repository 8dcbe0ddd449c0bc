//! [`Proposer`]: puts many commands into one log entry. Whatever arrives while a few entries are on
//! their way goes into the next one, so that one fsync and one round serve hundreds of callers.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::ProgressResponder;
use quorumlite_base::env;
use quorumlite_base::env::TaskGroup;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_log::Log;
use quorumlite_sqlite::{CommandResult, Database};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tracing::Instrument;

use super::clock::Clock;
use super::failure::Failure;
use super::leadership::not_leader;
use super::own_batches::OwnBatches;
use super::pacing::{Pacing, Place, let_come};
use super::proposed::{Proposed, ProposedBatch};
use super::types::{Raft, TypeConfig};

/// Commands in one log entry.
pub const MAX_COMMANDS: usize = 512;
/// Bytes after which no further command joins an entry.
pub const MAX_BYTES: usize = 1024 * 1024;
/// Commands that may wait to be proposed.
const QUEUE: usize = 4096;
/// What they may take together, in units of [`UNIT`] bytes: 64 MiB.
const QUEUE_UNITS: usize = 64 * 1024;
const UNIT: usize = 1024;

/// How long others wait for the transaction that has its turn, at most.
pub const TURN: Duration = Duration::from_millis(250);
/// How long what was proposed before a turn may take to be applied. Others wait meanwhile, too.
const BEFORE_TURN: Duration = Duration::from_secs(1);

/// Mostly one.
pub type Few<T> = smallvec::SmallVec<[T; 1]>;

struct Proposal {
    /// They come into one entry, in this order.
    commands: Few<Proposed>,
    room: Room,
    /// The outer error says that this node does not lead or has stopped, the inner ones are the commands'
    /// own results.
    reply: oneshot::Sender<Result<Few<CommandResult>>>,
}

/// A transaction that wants to be alone.
struct TurnRequest {
    turn: u64,
    /// Gets a log index that covers all that was proposed before.
    granted: oneshot::Sender<Result<u64>>,
    /// The other end goes when the turn is over.
    over: oneshot::Receiver<()>,
}

/// A place among what waits to be proposed, for so many bytes.
#[derive(Debug)]
pub struct Room {
    bytes: usize,
    /// The turn to which it belongs; 0 for none.
    turn: u64,
    _units: Option<OwnedSemaphorePermit>,
}

#[expect(clippy::large_enum_variant, reason = "nearly all are proposals")]
enum Asked {
    Propose(Proposal),
    Turn(TurnRequest),
}

impl Asked {
    fn bytes(&self) -> usize {
        match self {
            Asked::Propose(proposal) => proposal.room.bytes,
            Asked::Turn(_) => 0,
        }
    }
}

/// While it lives, and for [`TURN`] at most, nothing is proposed but the command of that turn.
pub struct TurnGuard(#[expect(dead_code)] oneshot::Sender<()>);

/// Proposes commands on the leader.
#[derive(Clone)]
pub struct Proposer {
    queue: mpsc::Sender<Asked>,
    units: Arc<Semaphore>,
}

impl Proposer {
    /// Starts the proposer task among Raft's `tasks`; it ends when all handles are gone.
    #[expect(clippy::too_many_arguments)]
    pub(super) fn start(
        tasks: &TaskGroup,
        raft: Raft,
        log: Log,
        seed: u64,
        clock: Clock,
        database: Database,
        own_batches: OwnBatches,
        failure: Failure,
    ) -> Proposer {
        let (queue, proposals) = mpsc::channel(QUEUE);
        let task = ProposerTask {
            raft,
            proposals,
            waiting: VecDeque::new(),
            pacing: Pacing::new(),
            log,
            tasks: tasks.clone(),
            failure: failure.clone(),
            gathered: 0,
            clock,
            database,
            own_batches,
            seed: SplitMix64(seed),
        };
        tasks.spawn(failure.guard("the proposer", task.run()).in_current_span());
        Proposer { queue, units: Arc::new(Semaphore::new(QUEUE_UNITS)) }
    }

    /// How many commands wait to be put into an entry.
    pub fn waiting(&self) -> usize {
        self.queue.max_capacity() - self.queue.capacity()
    }

    /// Waits until commands of so many bytes may wait: build them afterwards. What belongs to a `turn` (not 0) need
    /// not wait, since what waits does so for the end of that turn.
    pub async fn room(&self, bytes: usize, turn: u64) -> Room {
        let units = (bytes / UNIT + 1).min(QUEUE_UNITS) as u32;
        // The semaphore is never closed.
        let units = match turn {
            0 => self.units.clone().acquire_many_owned(units).await.ok(),
            _ => None,
        };
        Room { bytes, turn, _units: units }
    }

    /// Proposes commands, in one entry, and waits for their results. There are no more of them than
    /// [`MAX_COMMANDS`].
    ///
    /// # Errors
    /// A retryable `Unavailable` where this node does not lead (`NOT_LEADER`), or does not any more
    /// (`LEADER_CHANGED`); `Closed` where it stops, for whatever cause. Their [`Effect`] says whether the
    /// commands may be applied all the same: then only the same identities may be proposed again.
    pub(crate) fn propose(
        &self,
        commands: Few<Proposed>,
        room: Room,
    ) -> impl Future<Output = Result<Few<CommandResult>>> {
        let (reply, result) = oneshot::channel();
        // At once: a future that held the commands would make all those above it larger, and each is copied for each write.
        let sent = self.queue.try_send(Asked::Propose(Proposal { commands, room, reply }));
        let later = sent.err().map(|unsent| Box::pin(self.queue.send(unsent.into_inner())));
        async move {
            if let Some(send) = later
                && send.await.is_err()
            {
                return Err(Error::closed());
            }
            result.await.unwrap_or_else(|_| Err(lost()))
        }
    }

    /// Waits until all that was asked before is proposed, and holds back what comes after. Gives a log index that
    /// includes everything proposed until then.
    ///
    /// # Errors
    /// A retryable `Unavailable` where this node does not lead; `Timeout` where that takes too long; `Closed`.
    pub async fn take_turn(&self, turn: u64) -> Result<(u64, TurnGuard)> {
        let (granted, index) = oneshot::channel();
        let (guard, over) = oneshot::channel();
        if self.queue.send(Asked::Turn(TurnRequest { turn, granted, over })).await.is_err() {
            return Err(Error::closed());
        }
        let index = index.await.unwrap_or_else(|_| Err(Error::closed()))?;
        Ok((index, TurnGuard(guard)))
    }
}

struct ProposerTask {
    raft: Raft,
    proposals: mpsc::Receiver<Asked>,
    /// Was received before: it did not fit into the last entry, or came in a turn that was not its own.
    waiting: VecDeque<Asked>,
    pacing: Pacing,
    log: Log,
    tasks: TaskGroup,
    failure: Failure,
    /// Callers in the entry before.
    gathered: usize,
    clock: Clock,
    database: Database,
    own_batches: OwnBatches,
    seed: SplitMix64,
}

impl ProposerTask {
    async fn run(mut self) {
        // The place first: while none is free, proposals gather into a larger entry.
        while let Some(place) = self.pacing.place().await {
            match self.next().await {
                Some(Asked::Propose(given_up)) if given_up.reply.is_closed() => {}
                Some(first @ Asked::Propose(_)) => {
                    self.waiting.push_front(first);
                    self.gather(&place).await;
                    let batch = self.collect();
                    if !batch.is_empty() {
                        self.propose(batch, place).await;
                    }
                }
                Some(Asked::Turn(request)) => {
                    self.turn(request, place).await;
                    self.let_writes_pass();
                }
                None => return,
            }
        }
    }

    async fn next(&mut self) -> Option<Asked> {
        match self.waiting.pop_front() {
            Some(asked) => Some(asked),
            None => self.proposals.recv().await,
        }
    }

    /// Lets more come to the proposal at the front of those that wait, where that pays: see [`Pacing`].
    async fn gather(&mut self, place: &Place) {
        if let Some(patience) = self.pacing.patience() {
            self.wait_for_callers(place, patience).await;
        }
        if self.gathered > 1 {
            let_come(MAX_COMMANDS, || self.waiting.len() + self.proposals.len()).await;
        }
    }

    async fn wait_for_callers(&mut self, place: &Place, patience: Duration) {
        let mut others = 0;
        if !self.pacing.is_alone(place) {
            let answered = env::timeout(patience, self.pacing.alone(place));
            if !matches!(self.receive(MAX_COMMANDS, answered).await, Some(Ok(()))) {
                return;
            }
            others = self.waiting.len();
        }
        let Some(last) = self.pacing.last().filter(|last| env::now() < last.back_until()) else {
            return;
        };
        // Some may have gone.
        let expected = others + last.callers - last.callers / 8;
        let is_over = self.receive(expected, env::sleep_until(last.back_until())).await.is_some();
        self.pacing.waited(!is_over);
    }

    /// Receives until `end`; None where before that `count` wait, or enough for an entry, or no more will come.
    async fn receive<T>(&mut self, count: usize, end: impl Future<Output = T>) -> Option<T> {
        let mut end = pin!(end);
        let mut bytes: usize = self.waiting.iter().map(Asked::bytes).sum();
        while self.waiting.len() < count.min(MAX_COMMANDS) && bytes < MAX_BYTES / 2 {
            let asked = tokio::select! {
                biased;
                end = &mut end => return Some(end),
                asked = self.proposals.recv() => asked?,
            };
            bytes += asked.bytes();
            self.waiting.push_back(asked);
        }
        None
    }

    /// The proposals of the next entry, from the front of those that wait.
    fn collect(&mut self) -> Vec<Proposal> {
        let (mut bytes, mut commands) = (0_usize, 0);
        let mut batch = Vec::with_capacity(self.gathered);
        while commands < MAX_COMMANDS {
            let waiting = self.waiting.pop_front();
            match waiting.or_else(|| self.proposals.try_recv().ok()) {
                Some(Asked::Propose(given_up)) if given_up.reply.is_closed() => {}
                Some(Asked::Propose(next))
                    if batch.is_empty()
                        || bytes.saturating_add(next.room.bytes) <= MAX_BYTES
                            && commands + next.commands.len() <= MAX_COMMANDS =>
                {
                    bytes += next.room.bytes;
                    commands += next.commands.len();
                    batch.push(next);
                }
                Some(later) => {
                    self.waiting.push_front(later);
                    break;
                }
                None => break,
            }
        }
        self.gathered = batch.len();
        batch
    }

    /// Lets one transaction read, decide and commit while the others wait.
    async fn turn(&mut self, request: TurnRequest, place: Place) {
        let TurnRequest { turn, mut granted, mut over } = request;
        if granted.is_closed() {
            return;
        }
        // Behind all that is on its way: answered once that is applied.
        let before = env::timeout(BEFORE_TURN, self.raft.write_blank());
        let before = tokio::select! {
            biased;
            () = granted.closed() => return,
            before = before => before,
        };
        let index = match before {
            Ok(Ok(response)) => Ok(response.log_id.index),
            Ok(Err(RaftError::Fatal(_))) => Err(Error::closed()),
            Ok(Err(_)) => Err(not_leader(None)),
            Err(_) => Err(no_turn()),
        };
        let until = env::now() + TURN;
        let failed = index.is_err();
        if granted.send(index).is_err() || failed {
            return;
        }
        let end = env::sleep_until(until);
        tokio::pin!(end);
        while self.waiting.len() < QUEUE {
            tokio::select! {
                biased;
                _ = &mut over => return,
                () = &mut end => return,
                asked = self.proposals.recv() => match asked {
                    Some(Asked::Propose(proposal)) if proposal.room.turn == turn => {
                        return self.propose(vec![proposal], place).await;
                    }
                    Some(other) => self.waiting.push_back(other),
                    None => return,
                },
            }
        }
    }

    /// What has waited for the turn goes before the next one: however many transactions want one, a write waits for no more
    /// than the one that is under way.
    fn let_writes_pass(&mut self) {
        while self.waiting.len() < QUEUE
            && let Ok(asked) = self.proposals.try_recv()
        {
            self.waiting.push_back(asked);
        }
        let is_write = |asked: &Asked| matches!(asked, Asked::Propose(_));
        let (writes, turns): (VecDeque<_>, VecDeque<_>) =
            self.waiting.drain(..).partition(is_write);
        self.waiting = writes.into_iter().chain(turns).collect();
    }

    async fn propose(&mut self, batch: Vec<Proposal>, place: Place) {
        let mut commands = Vec::with_capacity(batch.len());
        let mut replies = Vec::with_capacity(batch.len());
        let mut rooms = Vec::with_capacity(batch.len());
        for proposal in batch {
            rooms.push(proposal.room);
            replies.push((proposal.reply, proposal.commands.len()));
            for mut proposed in proposal.commands {
                proposed.command.seed = self.seed.next();
                commands.push(proposed);
            }
        }
        let batch = ProposedBatch {
            timestamp_us: self.clock.stamp_us(self.database.applied().timestamp_us),
            commands,
            check_replicas: false,
        };
        let entry = batch.to_entry();
        self.own_batches.keep(&entry, batch.into_batch());
        let (responder, result) = ProgressResponder::<TypeConfig, _>::complete_only();
        if let Err(fatal) = self.raft.write(entry).responder(responder).await {
            let e = lost().with_source(fatal);
            return replies.into_iter().for_each(|(reply, _)| drop(reply.send(Err(e.clone()))));
        }
        drop(rooms);
        let (flight, log) = (self.pacing.begin(place), self.log.clone());
        let answer = async move {
            let outcome = match result.await {
                Ok(Ok(response)) => Ok(response.data),
                Ok(Err(e)) => Err(not_written(&e)),
                // The state machine has stopped without an answer.
                Err(_) => Err(lost()),
            };
            flight.end(replies.len(), log.last_sync());
            match outcome {
                Ok(results) => {
                    let mut results = results.into_iter();
                    for (reply, count) in replies {
                        let _ = reply.send(Ok(results.by_ref().take(count).collect()));
                    }
                }
                Err(e) => {
                    for (reply, _) in replies {
                        let _ = reply.send(Err(e.clone()));
                    }
                }
            }
        };
        self.tasks.spawn(self.failure.clone().guard("the proposer", answer));
    }
}

/// The error of a command that this node has taken and will not answer.
fn lost() -> Error {
    Error::closed().with_effect(Effect::Unknown)
}

fn no_turn() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        "the writes before the transaction took too long for it to have a turn of its own",
    )
}

fn not_written(e: &ClientWriteError<TypeConfig>) -> Error {
    let leader = match e {
        // It was never appended.
        ClientWriteError::ForwardToLeader(f) => return not_leader(f.leader_id.clone()),
        ClientWriteError::LogEntryDiscarded(f) => {
            f.leader_id.as_ref().map(|id| id.as_str().to_owned())
        }
        _ => None,
    };
    Error::new(ErrorKind::Unavailable, "LEADER_CHANGED", "the leader changed during the write")
        .with_effect(Effect::Unknown)
        .with_leader(leader)
}

/// Steele, Lea and Flood, "Fast splittable pseudorandom number generators" (OOPSLA 2014).
struct SplitMix64(u64);

impl SplitMix64 {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}
