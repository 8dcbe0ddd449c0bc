//! [`Proposer`]: group commit. Commands that arrive while earlier entries are in flight share the
//! next entry, so one sync and one round trip serve hundreds of callers.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use quorumlite_base::env;
use quorumlite_base::env::TaskGroup;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_log::Log;
use quorumlite_sqlite::{CommandResult, Database};
use tokio::sync::{
    OwnedRwLockReadGuard, OwnedRwLockWriteGuard, OwnedSemaphorePermit, Semaphore, mpsc, oneshot,
};
use tracing::Instrument;

use super::pacing::{Pacing, Slot, yield_while_growing};
use super::space::{SpaceCheck, may_add_data};
use crate::consensus::apply::batch_cache::BatchCache;
use crate::consensus::clock::Clock;
use crate::consensus::codec;
use crate::consensus::codec::{Proposed, ProposedBatch};
use crate::consensus::failure::{Failure, stopped_maybe_applied};
use crate::consensus::handle::not_leader;
use crate::consensus::read_leases::Commit;
use crate::consensus::storage::state_machine::Raft;
use crate::consensus::types::{TypeConfig, term_of};

/// Commands in one log entry.
pub const MAX_COMMANDS: usize = 512;
/// Bytes after which no further command joins an entry.
pub const MAX_BYTES: usize = 1024 * 1024;
/// Commands that may wait to be proposed.
const QUEUE: usize = 4096;
/// The queue's capacity in units of [`UNIT`] bytes: 64 MiB.
const QUEUE_UNITS: usize = 64 * 1024;
const UNIT: usize = 1024;

/// A vector optimized for one element.
pub(crate) type InlineVec<T> = smallvec::SmallVec<[T; 1]>;

/// The results of commands, which must not reach a caller before the read leases allow it.
type Answer = (InlineVec<CommandResult>, Commit);

struct Proposal {
    /// These share one entry, in this order.
    commands: InlineVec<Proposed>,
    queue_permit: QueuePermit,
    /// The outer error says that this node does not lead or has stopped, the inner ones are the commands'
    /// own results.
    reply: oneshot::Sender<Result<Answer>>,
}

/// Capacity in the proposal queue.
#[derive(Debug)]
pub struct QueuePermit {
    bytes: usize,
    _admission: Admission,
    units: Option<OwnedSemaphorePermit>,
}

/// A proposal's hold on the write lock. It lasts until the entry is applied, even if the caller
/// gives up, so the next holder sees the entry's effect.
#[derive(Debug)]
pub enum Admission {
    /// The commands write no user data.
    Exempt,
    Shared(OwnedRwLockReadGuard<()>),
    Leased(Arc<OwnedRwLockWriteGuard<()>>),
}

/// Proposes commands on the leader.
#[derive(Clone)]
pub struct Proposer {
    queue: mpsc::Sender<Proposal>,
    units: Arc<Semaphore>,
    pub(crate) space: Arc<SpaceCheck>,
    database: Database,
    failure: Failure,
}

impl Proposer {
    /// Starts the proposer task among Raft's `tasks`; it ends when all handles are gone.
    #[expect(clippy::too_many_arguments)]
    pub(crate) fn start(
        tasks: &TaskGroup,
        raft: Raft,
        log: Log,
        seed: u64,
        clock: Clock,
        database: Database,
        batch_cache: BatchCache,
        failure: Failure,
    ) -> Proposer {
        let (queue, proposals) = mpsc::channel(QUEUE);
        let space = Arc::<SpaceCheck>::default();
        let task = ProposerTask {
            space: space.clone(),
            raft,
            proposals,
            waiting: VecDeque::new(),
            pacing: Pacing::new(),
            log,
            tasks: tasks.clone(),
            failure: failure.clone(),
            gathered: 0,
            clock,
            database: database.clone(),
            batch_cache,
            seed: SplitMix64(seed),
        };
        tasks.spawn(failure.clone().guard("the proposer", task.run()).in_current_span());
        Proposer { queue, units: Arc::new(Semaphore::new(QUEUE_UNITS)), space, database, failure }
    }

    /// How many commands wait to be put into an entry.
    pub fn waiting(&self) -> usize {
        self.queue.max_capacity() - self.queue.capacity()
    }

    /// Waits for `bytes` of queue capacity. Build the commands afterwards, to bound memory.
    pub async fn queue_permit(&self, bytes: usize, admission: Admission) -> QueuePermit {
        let units = (bytes / UNIT + 1).min(QUEUE_UNITS) as u32;
        // The semaphore is never closed.
        let units = self.units.clone().acquire_many_owned(units).await.ok();
        QueuePermit { bytes, _admission: admission, units }
    }

    /// Queues at most [`MAX_COMMANDS`] commands for one entry and waits for their results.
    ///
    /// # Errors
    /// A retryable `Unavailable` (`NOT_LEADER`, `LEADER_CHANGED`), or `Closed` if the node stops.
    /// If the [`Effect`] is unknown, retry only with the same request IDs.
    fn enqueue(
        &self,
        commands: InlineVec<Proposed>,
        queue_permit: QueuePermit,
    ) -> impl Future<Output = Result<Answer>> {
        let (reply, result) = oneshot::channel();
        // Send eagerly: holding the commands would enlarge every enclosing future, and each write
        // copies those.
        let sent = self.queue.try_send(Proposal { commands, queue_permit, reply });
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

    /// Like [`Proposer::propose_together`], for one command.
    pub(crate) fn propose(
        &self,
        command: Proposed,
        queue_permit: QueuePermit,
    ) -> impl Future<Output = Result<(CommandResult, Commit)>> {
        self.propose_together([command].into(), queue_permit).map(|answer| {
            let (mut results, commit) = answer?;
            Ok((results.pop().ok_or_else(|| codec::malformed("the results of an entry"))?, commit))
        })
    }

    /// Proposes independent commands that are applied in order. Leader only.
    ///
    /// # Errors
    /// A retryable `Unavailable` if this node does not lead; `STOPPED_MAYBE_APPLIED` if it stops
    /// meanwhile. If it had already stopped, returns the cause and proposes nothing.
    pub(crate) fn propose_together(
        &self,
        commands: InlineVec<Proposed>,
        queue_permit: QueuePermit,
    ) -> impl Future<Output = Result<Answer>> {
        let proposed = match self.failure.get().or_else(|| Some(self.database.halted()?.error())) {
            Some(e) => Err(e),
            None => {
                self.database.health().check_sound().map(|()| self.enqueue(commands, queue_permit))
            }
        };
        async move {
            let effect = match proposed?.await {
                Err(e) if e.kind() == ErrorKind::Closed => e.effect(),
                result => return result,
            };
            let cause = Box::pin(self.failure.cause()).await;
            Err(match effect {
                Effect::None => cause,
                Effect::Unknown => stopped_maybe_applied(&cause),
            })
        }
    }
}

struct ProposerTask {
    raft: Raft,
    proposals: mpsc::Receiver<Proposal>,
    /// Proposals that did not fit into the last entry.
    waiting: VecDeque<Proposal>,
    pacing: Pacing,
    space: Arc<SpaceCheck>,
    log: Log,
    tasks: TaskGroup,
    failure: Failure,
    /// Callers in the entry before.
    gathered: usize,
    clock: Clock,
    database: Database,
    batch_cache: BatchCache,
    seed: SplitMix64,
}

impl ProposerTask {
    async fn run(mut self) {
        // Get the slot first: while none is free, proposals accumulate into a larger entry.
        while let Some(slot) = self.pacing.slot().await {
            match self.next().await {
                Some(cancelled) if cancelled.reply.is_closed() => {}
                Some(first) => {
                    self.waiting.push_front(first);
                    self.gather(&slot).await;
                    let batch = self.collect();
                    if !batch.is_empty() {
                        self.propose(batch, slot).await;
                    }
                }
                None => return,
            }
        }
    }

    async fn next(&mut self) -> Option<Proposal> {
        match self.waiting.pop_front() {
            Some(request) => Some(request),
            None => self.proposals.recv().await,
        }
    }

    /// Waits for more proposals if that is worthwhile: see [`Pacing`].
    async fn gather(&mut self, slot: &Slot) {
        if let Some(linger_timeout) = self.pacing.linger_timeout() {
            self.wait_for_callers(slot, linger_timeout).await;
        }
        if self.gathered > 1 {
            yield_while_growing(MAX_COMMANDS, || self.waiting.len() + self.proposals.len()).await;
        }
    }

    async fn wait_for_callers(&mut self, slot: &Slot, linger_timeout: Duration) {
        let mut others = 0;
        if !self.pacing.is_idle(slot) {
            let answered = env::timeout(linger_timeout, self.pacing.wait_idle(slot));
            if !matches!(self.receive(MAX_COMMANDS, answered).await, Some(Ok(()))) {
                return;
            }
            others = self.waiting.len();
        }
        let Some(last) = self.pacing.last().filter(|last| env::now() < last.linger_until()) else {
            return;
        };
        // Some callers may not return.
        let expected = others + last.callers - last.callers / 8;
        let is_over = self.receive(expected, env::sleep_until(last.linger_until())).await.is_some();
        self.pacing.waited(!is_over);
    }

    /// Receives until `end` completes. Returns `None` earlier if `count` requests or enough bytes
    /// are waiting, or the queue closes.
    async fn receive<T>(&mut self, count: usize, end: impl Future<Output = T>) -> Option<T> {
        let mut end = pin!(end);
        let mut bytes: usize =
            self.waiting.iter().map(|proposal| proposal.queue_permit.bytes).sum();
        while self.waiting.len() < count.min(MAX_COMMANDS) && bytes < MAX_BYTES / 2 {
            let request = tokio::select! {
                biased;
                end = &mut end => return Some(end),
                request = self.proposals.recv() => request?,
            };
            bytes += request.queue_permit.bytes;
            self.waiting.push_back(request);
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
                Some(cancelled) if cancelled.reply.is_closed() => {}
                Some(next)
                    if batch.is_empty()
                        || bytes.saturating_add(next.queue_permit.bytes) <= MAX_BYTES
                            && commands + next.commands.len() <= MAX_COMMANDS =>
                {
                    let size = next.queue_permit.bytes as u64;
                    let adds_data = || next.commands.iter().any(|it| may_add_data(&it.command));
                    if let Err(e) = self.space.admit(&self.database, adds_data, size) {
                        let _ = next.reply.send(Err(e));
                        continue;
                    }
                    bytes += next.queue_permit.bytes;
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

    async fn propose(&mut self, batch: Vec<Proposal>, slot: Slot) {
        let mut commands = Vec::with_capacity(batch.len());
        let mut replies = Vec::with_capacity(batch.len());
        let mut queue_permits = Vec::with_capacity(batch.len());
        let ages = self.database.lease_ages();
        let version = self.database.feature_version().load(Ordering::Acquire);
        for proposal in batch {
            queue_permits.push(proposal.queue_permit);
            replies.push((proposal.reply, proposal.commands.len()));
            for mut proposed in proposal.commands {
                proposed.command.seed = self.seed.next();
                if let Some(request) = ages.annotate(&proposed.command.statements, version) {
                    proposed.command.statements = [request].into();
                }
                commands.push(proposed);
            }
        }
        let batch = ProposedBatch {
            timestamp_us: self.clock.stamp_us(self.database.applied().timestamp_us),
            commands,
            check_replicas: false,
        };
        let entry = batch.to_entry();
        self.batch_cache.keep(&entry, batch.into_batch());
        let (responder, result) = ProgressResponder::<TypeConfig, _>::complete_only();
        if let Err(fatal) = self.raft.write(entry).responder(responder).await {
            let e = lost().with_source(fatal);
            return replies.into_iter().for_each(|(reply, _)| drop(reply.send(Err(e.clone()))));
        }
        queue_permits.iter_mut().for_each(|permit| permit.units = None);
        let (flight, log) = (self.pacing.begin(slot), self.log.clone());
        let (space, begun) = (self.space.clone(), env::now());
        let answer = async move {
            let outcome = match result.await {
                Ok(Ok(response)) if response.data.is_empty() => Err(skipped()),
                Ok(Ok(response)) => Ok((response.data, response.log_id)),
                Ok(Err(e)) => Err(not_written(&e)),
                // The state machine has stopped without an answer.
                Err(_) => Err(lost()),
            };
            space.answered(queue_permits.iter().map(|permit| permit.bytes as u64).sum());
            drop(queue_permits);
            flight.end(replies.len(), log.last_sync());
            match outcome {
                Ok((results, id)) => {
                    let took = Some(env::since(begun));
                    let commit = Commit { term: term_of(&id), index: id.index, took };
                    let mut results = results.into_iter();
                    for (reply, count) in replies {
                        let _ = reply.send(Ok((results.by_ref().take(count).collect(), commit)));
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

/// The error of a committed command whose result this node did not compute.
pub(super) fn skipped() -> Error {
    Error::new(ErrorKind::Unavailable, "LEADER_CHANGED", "the leader paused during the write")
        .with_effect(Effect::Unknown)
}

pub(crate) fn not_written(e: &ClientWriteError<TypeConfig>) -> Error {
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
