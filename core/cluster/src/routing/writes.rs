//! [`Writes`]: exactly-once execution of writes.

use std::pin::pin;
use std::slice::from_ref;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_sqlite::fence::may_change_holder;
use quorumlite_sqlite::leases::is_claim;
use quorumlite_sqlite::{Fence, Key, Step, precheck_statements, too_complex};
use tokio::sync::{RwLockReadGuard, oneshot};

use super::deadline::{WaitLimits, deadline, deadline_exceeded};
use super::leader::{MAX_ATTEMPT, Request, Router, is_transient, maybe_applied, replaced};
use super::lease_arbiter::{LeaseArbiter, REPLY_TIME};
use super::lock_queue::is_locked;
use super::read_lease::ReadLeaseKeeper;
use super::request_id::{Caller, RequestId, RequestIds};
use crate::consensus::{Admission, Consensus, Proposed, codec, transfer_time};
use crate::proto;
use crate::proto::Method;
use crate::replica::Replica;

/// The timeout for compiling a write, plus an allowance for each SQL text. SQLite's compiler cannot
/// always be interrupted.
const PREFLIGHT: Duration = Duration::from_secs(3);
const PREFLIGHT_TEXT: Duration = Duration::from_millis(1);

/// The largest command, in bytes of SQL and parameters.
pub const MAX_COMMAND_BYTES: usize = 16 * 1024 * 1024;
/// The most statements in one batch.
pub const MAX_STATEMENTS: usize = 100_000;

/// Executes each write exactly once, on this node if it leads and otherwise through the leader.
pub struct Writes {
    pub(super) consensus: Arc<Consensus>,
    pub(crate) router: Arc<Router>,
    pub(super) replica: Arc<Replica>,
    pub(crate) arbiter: Arc<LeaseArbiter>,
    pub(crate) read_lease: Arc<ReadLeaseKeeper>,
    /// On the leader, keeps a change of a fenced lock's holder and fenced pages from being in flight
    /// together.
    pub(crate) fenced_locks: Arc<tokio::sync::RwLock<()>>,
    pub(super) request_ids: Arc<RequestIds>,
}

impl Writes {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        router: &Arc<Router>,
        arbiter: &Arc<LeaseArbiter>,
        read_lease: &Arc<ReadLeaseKeeper>,
        request_ids: Arc<RequestIds>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            router: router.clone(),
            replica: replica.clone(),
            arbiter: arbiter.clone(),
            fenced_locks: Arc::default(),
            read_lease: read_lease.clone(),
            request_ids,
        })
    }

    /// Executes a write exactly once; with a `key`, also if another client has begun it.
    ///
    /// # Errors
    /// The statements' own; `Busy` (`SQLITE_BUSY`) if the write lock does not become free;
    /// `Unavailable` or `Timeout`, whose [`Effect`] says whether the write may have been applied.
    pub fn execute(
        &self,
        statements: &Arc<[Statement]>,
        key: Option<&Key>,
        limits: WaitLimits,
    ) -> impl Future<Output = Result<Vec<ExecuteResult>>> {
        self.commit(statements, &[], key, limits, Caller::default())
    }

    /// Like [`Writes::execute`], with the `steps` of an optimistic transaction, and for a caller
    /// that may be another process.
    pub async fn commit(
        &self,
        statements: &Arc<[Statement]>,
        steps: &[Step],
        key: Option<&Key>,
        mut limits: WaitLimits,
        Caller { id, fence }: Caller,
    ) -> Result<Vec<ExecuteResult>> {
        let bytes = statements.iter().map(Statement::size).sum::<usize>()
            + steps.iter().map(Step::size).sum::<usize>();
        check_size(bytes, statements.len())?;
        precheck_statements(statements)?;
        // Compile locally first, so that a statement that kills a process cannot kill each leader
        // in turn.
        self.preflight(statements.iter().map(|s| s.sql.as_str()), limits.deadline).await?;
        self.replica.check_not_claimed()?;
        let is_claim = is_claim(statements);
        let _turn = match is_claim {
            true => None,
            false => Some(self.arbiter.queue.share(&mut limits).await?),
        };
        let request_id = self.request_ids.begin_with(id);
        let write = Write { request_id, statements, steps, key, fence, bytes };
        let attempt = |round| boxed(self.attempt(&write, round));
        let results = self.within(limits, id.is_some_and(|id| id.resent), attempt).await;
        let results = results.map_err(|error| with_key_advice(error, key))?;
        if is_claim {
            self.consensus.database().note_claim(results.last().map_or(0, |last| last.index));
        }
        Ok(results)
    }

    /// Executes a pseudo-pragma that changes no user data, and that [`Writes::commit`] refuses.
    pub(crate) async fn execute_privileged(
        &self,
        statement: Statement,
        deadline: Instant,
    ) -> Result<Vec<ExecuteResult>> {
        self.replica.check_not_claimed()?;
        let (bytes, request_id) = (statement.size(), self.request_ids.begin());
        let statements = &[statement].into();
        let write = Write { request_id, statements, steps: &[], key: None, fence: None, bytes };
        self.within(deadline.into(), false, |round| boxed(self.attempt(&write, round))).await
    }

    /// Waits for this node's earlier transactions, for a write that is not a command.
    ///
    /// # Errors
    /// `Busy` (`SQLITE_BUSY`), or the error that stopped this node.
    pub async fn turn(&self, limits: &mut WaitLimits) -> Result<RwLockReadGuard<'_, ()>> {
        self.arbiter.queue.share(limits).await
    }

    /// Repeats `attempt` as far as `limits` allow. `unknown`: the write may already be in the log.
    pub(super) async fn within<T, F>(
        &self,
        limits: WaitLimits,
        unknown: bool,
        attempt: impl Fn(Round) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let (start, mut was_applying) = (env::now(), false);
        let mut round = Round { deadline: limits.deadline, unknown, was_locked: false };
        loop {
            let error = match attempt(round).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let (now, lock_deadline) = (env::now(), limits.lock_deadline(start));
            if is_locked(&error) && now + REPLY_TIME < lock_deadline {
                (round.deadline, round.was_locked) = (lock_deadline, true);
                continue;
            }
            // The leader may need longer than this node, so allow one more period afterwards.
            let is_applying = self.consensus.apply.is_applying();
            let makes_progress = std::mem::replace(&mut was_applying, is_applying) || is_applying;
            round.unknown = error.effect() == Effect::Unknown && error.kind() == ErrorKind::Timeout;
            if !(limits.long_running && round.unknown && makes_progress) {
                return Err(error);
            }
            round.deadline = now + (limits.deadline - start).max(REPLY_TIME);
        }
    }

    async fn attempt(&self, write: &Write<'_>, round: Round) -> Result<Vec<ExecuteResult>> {
        let Round { deadline, mut unknown, .. } = round;
        if !unknown && self.consensus.leadership.is_leader() {
            let (me, proposed) =
                ((self.replica.node_id(), ""), pin!(self.propose(write, deadline)));
            unknown =
                match self.router.unless_replaced(me, Method::Execute, deadline, proposed).await {
                    None => true,
                    Some(Ok(Err(e))) if is_transient(&e) => e.effect() == Effect::Unknown,
                    Some(Ok(result)) => return result,
                    Some(Err(_)) => {
                        return Err(maybe_applied("the write was not committed in time"));
                    }
                };
        }
        let result = self.forward(write, Round { unknown, ..round }).await;
        self.require(from_ref(&result));
        result
    }

    async fn propose(&self, write: &Write<'_>, deadline: Instant) -> Result<Vec<ExecuteResult>> {
        let Write { request_id, statements, steps, key, fence, bytes } = write;
        let admission = self.admit(statements, deadline).await?;
        let permit = self.consensus.proposer.queue_permit(*bytes, admission).await;
        let proposed = {
            let command = request_id.proposed(Arc::clone(statements), steps, *key, *fence)?;
            self.consensus.proposer.propose(command, permit)
        };
        let (result, commit) = proposed.await?;
        self.wait_for_holders(from_ref(&result), commit, 0).await;
        result
    }

    /// Named locks must be renewed while a transaction holds the write lock.
    async fn admit(&self, statements: &[Statement], deadline: Instant) -> Result<Admission> {
        match is_claim(statements) {
            true if may_change_holder(statements) => {
                let guard =
                    env::timeout_at(deadline, self.fenced_locks.clone().write_owned()).await;
                Ok(Admission::Leased(guard.map_err(|_| deadline_exceeded())?.into()))
            }
            true => Ok(Admission::Exempt),
            false => self.arbiter.admit(None, deadline).await,
        }
    }

    /// Compiles what was not compiled before, off the runtime's threads.
    ///
    /// # Errors
    /// `Sql` (`SQL_TOO_COMPLEX`) if that does not end in time.
    pub async fn preflight<'a>(
        &self,
        texts: impl Iterator<Item = &'a str> + Clone,
        deadline: Instant,
    ) -> Result<()> {
        let database = self.consensus.database();
        let unknown = database.preflight().unknown_texts(texts.clone());
        if !unknown.is_empty() {
            self.compile(unknown, deadline).await?;
        }
        database.preflight().check_total_time(texts)
    }

    fn compile(&self, unknown: Vec<(u64, String)>, deadline: Instant) -> Boxed<'_, Result<()>> {
        boxed(async move {
            let database = self.consensus.database().clone();
            let timeout = PREFLIGHT + PREFLIGHT_TEXT.saturating_mul(unknown.len() as u32);
            let (begin, begun) = oneshot::channel();
            let compiled = blocking::run(move || {
                database.preflight().check(&unknown, deadline, || _ = begin.send(()))
            });
            // Queueing time does not count. The task itself reports a timeout in the queue.
            _ = begun.await;
            match env::timeout(timeout, compiled).await {
                Ok(Ok(result)) => result,
                Ok(Err(e)) => Err(Error::closed().with_source(e)),
                Err(_) => Err(too_complex()),
            }
        })
    }

    fn forward<'a>(
        &'a self,
        write: &'a Write<'_>,
        round: Round,
    ) -> Boxed<'a, Result<Vec<ExecuteResult>>> {
        let (Round { unknown, deadline, .. }, timeout) = (round, round.timeout(write.bytes));
        let body = codec::encode(&proto::ExecuteRequest {
            command: Some(write.command()),
            timeout_ms: timeout.as_millis() as u64,
            read_lease: self.read_lease.id(),
        });
        let (request, local) =
            (Request { timeout, ..Request::new(Method::Execute, body) }, move || {
                boxed(self.propose(write, deadline))
            });
        boxed(self.router.on_leader(unknown, deadline, request, local, |body| {
            codec::results_from_proto(codec::decode(body, "the result of a write")?)
        }))
    }

    pub(crate) async fn handle_execute(&self, body: Bytes) -> Result<Bytes> {
        let bytes = body.len();
        let request: proto::ExecuteRequest = codec::decode(body, "a write")?;
        let command = request.command.ok_or_else(|| codec::malformed("a write"))?;
        let command = Proposed::from_proto(command)?;
        // An earlier leader may have proposed it.
        let late = |e: Error| if e.kind() == ErrorKind::Timeout { deadline_exceeded() } else { e };
        self.preflight(command.texts(), deadline(request.timeout_ms)).await.map_err(late)?;
        let proposed = async {
            let admission =
                self.admit(&command.command.statements, deadline(request.timeout_ms)).await?;
            let permit = self.consensus.proposer.queue_permit(bytes, admission).await;
            let (result, commit) = self.consensus.proposer.propose(command, permit).await?;
            self.wait_for_holders(from_ref(&result), commit, request.read_lease).await;
            result
        };
        let (me, at) = ((self.replica.node_id(), ""), deadline(request.timeout_ms));
        let proposed =
            self.router.unless_replaced(me, Method::Execute, at, std::pin::pin!(proposed)).await;
        let results = proposed.ok_or_else(replaced)?.map_err(|_| deadline_exceeded())??;
        Ok(codec::encode(&codec::results_to_proto(&results)))
    }
}

/// The attempts to send a write until one deadline.
#[derive(Clone, Copy)]
pub(super) struct Round {
    pub deadline: Instant,
    /// An earlier round may have applied the write.
    pub unknown: bool,
    /// An earlier round ended while waiting for the write lock.
    was_locked: bool,
}

impl Round {
    /// The timeout of one attempt with `bytes`, on both nodes, so that retries do not pile up on the
    /// leader. A write that waits for the lock is not resent, or it would lose its place each time.
    pub(super) fn timeout(&self, bytes: usize) -> Duration {
        let left = self.deadline - env::now();
        // The data travels twice: to the leader, then to the followers.
        if self.was_locked { left } else { left.min(MAX_ATTEMPT + transfer_time(2 * bytes)) }
    }
}

/// A write, shared by all its attempts.
struct Write<'a> {
    request_id: RequestId,
    statements: &'a Arc<[Statement]>,
    steps: &'a [Step],
    key: Option<&'a Key>,
    fence: Option<Fence>,
    bytes: usize,
}

impl Write<'_> {
    fn command(&self) -> proto::Command {
        let key = self.key.map(codec::key_to_proto);
        self.request_id.identify(proto::Command {
            key,
            fence: self.fence,
            ..codec::statements_to_proto(self.statements, self.steps)
        })
    }
}

/// Says how to resolve an unknown outcome, if the write has a key.
pub(super) fn with_key_advice(error: Error, key: Option<&Key>) -> Error {
    match key {
        Some(_) if error.effect() == Effect::Unknown => error.with_advice(
            "retry with the same idempotency key, which returns the outcome and never writes twice",
        ),
        _ => error,
    }
}

/// Rejects a command that exceeds the size limits.
pub fn check_size(bytes: usize, statements: usize) -> Result<()> {
    if bytes > MAX_COMMAND_BYTES || statements > MAX_STATEMENTS {
        return Err(Error::new(
            ErrorKind::Busy,
            "BUSY_COMMAND_TOO_LARGE",
            format!(
                "a write is limited to {MAX_COMMAND_BYTES} bytes and {MAX_STATEMENTS} statements, \
                 but this one has {bytes} bytes and {statements} statements; split it into \
                 several"
            ),
        )
        .with_retryable(false));
    }
    Ok(())
}
