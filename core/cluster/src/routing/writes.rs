//! [`Writes`]: exactly-once execution of writes.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_sqlite::{Key, Step, precheck_statements, too_complex};
use tokio::sync::oneshot;

use super::deadline::{deadline, deadline_exceeded, remaining_ms};
use super::leader::{Request, Router, is_transient, maybe_applied, replaced};
use super::request_id::{RequestId, RequestIds};
use crate::consensus::{Consensus, Proposed, codec};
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
    pub(super) router: Arc<Router>,
    pub(super) replica: Arc<Replica>,
    pub(super) request_ids: Arc<RequestIds>,
}

impl Writes {
    pub(crate) fn new(
        replica: &Arc<Replica>,
        router: &Arc<Router>,
        request_ids: Arc<RequestIds>,
    ) -> Arc<Self> {
        Arc::new(Self {
            consensus: replica.consensus.clone(),
            router: router.clone(),
            replica: replica.clone(),
            request_ids,
        })
    }

    /// Executes a write exactly once; with a `key`, also if another client has begun it.
    pub fn execute(
        &self,
        statements: &Arc<[Statement]>,
        key: Option<&Key>,
        deadline: Instant,
    ) -> impl Future<Output = Result<Vec<ExecuteResult>>> {
        self.commit(statements, &[], key, 0, deadline)
    }

    /// Like [`Writes::execute`], with the `steps` of a speculatively executed transaction.
    /// `reservation` is its write reservation, or 0.
    pub async fn commit(
        &self,
        statements: &Arc<[Statement]>,
        steps: &[Step],
        key: Option<&Key>,
        reservation: u64,
        deadline: Instant,
    ) -> Result<Vec<ExecuteResult>> {
        let result = self.commit_once(statements, steps, key, reservation, deadline).await;
        result.map_err(|e| match key {
            Some(_) if e.effect() == Effect::Unknown => e.with_advice(
                "retry with the same idempotency key, which returns the outcome and never writes twice",
            ),
            _ => e,
        })
    }

    /// Rare paths are boxed, because every write creates this future.
    async fn commit_once(
        &self,
        statements: &Arc<[Statement]>,
        steps: &[Step],
        key: Option<&Key>,
        reservation: u64,
        deadline: Instant,
    ) -> Result<Vec<ExecuteResult>> {
        let bytes = statements.iter().map(Statement::size).sum::<usize>()
            + steps.iter().map(Step::size).sum::<usize>();
        check_size(bytes, statements.len())?;
        precheck_statements(statements)?;
        // Compile locally first, so that a statement that kills a process cannot kill each leader
        // in turn.
        self.preflight(statements.iter().map(|s| s.sql.as_str()), deadline).await?;
        self.replica.check_not_claimed()?;
        let request_id = self.request_ids.begin();
        let write = Write { request_id, statements, steps, key, bytes, reservation, deadline };
        let mut unknown = false;
        if self.consensus.leadership.is_leader() {
            let (me, proposed) = ((self.replica.node_id(), ""), pin!(self.propose(&write)));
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
        self.forward(&write, unknown).await
    }

    async fn propose(&self, write: &Write<'_>) -> Result<Vec<ExecuteResult>> {
        let Write { request_id, statements, steps, key, .. } = write;
        let permit = self.consensus.proposer.queue_permit(write.bytes, write.reservation).await;
        let proposed = {
            let command = request_id.proposed(Arc::clone(statements), steps, *key)?;
            self.consensus.proposer.propose(command, permit)
        };
        proposed.await?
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

    /// `unknown`: it may have been applied already.
    fn forward<'a>(
        &'a self,
        write: &'a Write<'_>,
        unknown: bool,
    ) -> Boxed<'a, Result<Vec<ExecuteResult>>> {
        let body = codec::encode(&proto::ExecuteRequest {
            command: Some(write.command()),
            timeout_ms: remaining_ms(write.deadline),
            reservation: write.reservation,
        });
        let (request, local) =
            (Request::new(Method::Execute, body), move || boxed(self.propose(write)));
        boxed(self.router.on_leader(unknown, write.deadline, request, local, |body| {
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
            let permit = self.consensus.proposer.queue_permit(bytes, request.reservation).await;
            self.consensus.proposer.propose(command, permit).await
        };
        let (me, at) = ((self.replica.node_id(), ""), deadline(request.timeout_ms));
        let proposed =
            self.router.unless_replaced(me, Method::Execute, at, std::pin::pin!(proposed)).await;
        let results = proposed.ok_or_else(replaced)?.map_err(|_| deadline_exceeded())???;
        Ok(codec::encode(&codec::results_to_proto(&results)))
    }
}

/// A write, shared by all its attempts.
struct Write<'a> {
    request_id: RequestId,
    statements: &'a Arc<[Statement]>,
    steps: &'a [Step],
    key: Option<&'a Key>,
    bytes: usize,
    reservation: u64,
    deadline: Instant,
}

impl Write<'_> {
    fn command(&self) -> proto::Command {
        self.request_id.command(self.statements, self.steps, self.key)
    }
}

/// Rejects a command that exceeds the size limits.
pub fn check_size(bytes: usize, statements: usize) -> Result<()> {
    if bytes > MAX_COMMAND_BYTES || statements > MAX_STATEMENTS {
        return Err(Error::new(
            ErrorKind::Busy,
            "BUSY_COMMAND_TOO_LARGE",
            format!(
                "one write may have {MAX_COMMAND_BYTES} bytes in {MAX_STATEMENTS} statements, this \
                 one has {bytes} in {statements}; split it into several"
            ),
        )
        .with_retryable(false));
    }
    Ok(())
}
