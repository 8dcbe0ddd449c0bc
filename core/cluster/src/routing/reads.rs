//! [`Reads`]: local reads, reads on the leader, and read barriers.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::{Either, ready, select};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::{Mistake, blocking};
use quorumlite_base::error::{Effect, Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_sqlite::{Permit, ReadKind, Readers};

use super::leader::{Request, remaining_ms};
use crate::ClusterCore;
use crate::consensus::codec;
use crate::consensus::member::directory_to_proto;
use crate::proto::{self, Method};

/// How long after its deadline a read may take to react to the interrupt.
const INTERRUPT_GRACE: Duration = Duration::from_millis(200);

impl ClusterCore {
    /// Reads on the node that leads, once that has applied the log index `after`; if this is dropped, the read ends there too.
    pub async fn query_leader(
        &self,
        statement: &Arc<Statement>,
        after: u64,
        deadline: Instant,
        cancel: &Cancel,
        guard: impl Clone + Send + 'static,
    ) -> Result<(Rows, u64)> {
        let read = env::random::u64().unwrap_or_default();
        let body = codec::encode(&proto::QueryRequest {
            statement: Some(codec::statement_to_proto(statement)),
            timeout_ms: remaining_ms(deadline),
            read,
            after,
        });
        let request = Request { method: Method::Query, body, read };
        let local =
            || self.query_as_leader(statement.clone(), after, deadline, cancel, guard.clone());
        self.on_leader(false, deadline, request, local, |body| {
            let response: proto::QueryResponse = codec::decode(body, "the result of a read")?;
            Ok((codec::rows_from_proto(response.rows)?, response.index))
        })
        .await
        .map_err(read_error)
    }

    /// Reads on the leader once its startup replay and `after` are applied. A new leader may not
    /// yet have applied what its predecessor acknowledged.
    pub(super) async fn query_as_leader(
        &self,
        statement: Arc<Statement>,
        after: u64,
        deadline: Instant,
        cancel: &Cancel,
        guard: impl Send + 'static,
    ) -> Result<(Rows, u64)> {
        self.wait_applied(after.max(self.replay_target.load(Ordering::Acquire)), deadline).await?;
        self.query_local(statement, deadline, cancel, guard).await
    }

    /// Reads this node's database, off the runtime's threads unless it ends at once. If this is dropped, the read ends.
    /// `guard` is dropped when it has ended.
    pub async fn query_local(
        &self,
        statement: Arc<Statement>,
        deadline: Instant,
        cancel: &Cancel,
        guard: impl Send + 'static,
    ) -> Result<(Rows, u64)> {
        // A task that does nothing but read must let others run.
        tokio::task::coop::consume_budget().await;
        let readers = self.consensus.database().readers();
        let left = deadline.saturating_duration_since(env::now());
        if let Some(answer) = readers.try_read_inline(&statement, left, cancel) {
            return Ok(answer);
        }
        let work = move |readers: &Readers, cancel: &Cancel, place| {
            readers.read(&statement, deadline, cancel, place)
        };
        self.on_reader(deadline, cancel, guard, work).await
    }

    /// Calls `work` with the readers of this node's database, off the runtime's threads. If this is dropped, what it
    /// reads ends. `guard` is dropped when it has ended.
    pub async fn on_reader<T: Send + 'static>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        guard: impl Send + 'static,
        work: impl FnOnce(&Readers, &Cancel, Permit) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let readers = self.consensus.database().readers().clone();
        let cancel = Cancel::child([cancel]);
        cancel
            .clone()
            .unless(async move {
                // Wait for the permit before occupying a thread.
                let place = readers.admit(ReadKind::Query, deadline).await?;
                let _on_drop = cancel.on_drop();
                let read = blocking::run(move || {
                    let result = work(&readers, &cancel, place);
                    drop(guard);
                    result
                });
                let at = deadline + INTERRUPT_GRACE;
                match env::timeout_at(at, read).await {
                    Ok(done) => done.unwrap_or_else(|e| Err(Error::closed().with_source(e))),
                    // One of SQLite's instructions takes long: the interrupt reaches it after that.
                    Err(_) => Err(read_too_long()),
                }
            })
            .await
    }

    /// Runs `read` locally so that it sees every write acknowledged before this call.
    ///
    /// An uncontended read runs concurrently with the read-index request (Raft thesis 6.4). Its
    /// result is used if that index was applied before it started. Otherwise it runs again.
    pub async fn read_linearizable<T, F>(
        &self,
        deadline: Instant,
        read: impl Fn() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let index = if self.barrier.is_idle() {
            let applied = self.consensus.database().applied_index();
            let barrier = pin!(self.shared_read_index(deadline));
            let early = pin!(read());
            let (index, early) = match select(barrier, early).await {
                Either::Left((index, early)) => (index?, Either::Left(early)),
                Either::Right((result, barrier)) => (barrier.await?, Either::Right(ready(result))),
            };
            if index <= applied || Mistake::KeepEarlyRead.is_made() {
                return early.await;
            }
            index
        } else {
            self.shared_read_index(deadline).await?
        };
        self.wait_applied(index, deadline).await?;
        read().await
    }

    /// The log index that covers everything acknowledged before this call.
    pub(crate) async fn read_index(&self, deadline: Instant) -> Result<u64> {
        let follower_ack = self.consensus.follower_ack();
        let request = proto::ReadIndexRequest {
            timeout_ms: remaining_ms(deadline),
            term: follower_ack.map_or(0, |follower_ack| follower_ack.term),
            directory: directory_to_proto(follower_ack.map(|follower_ack| follower_ack.directory)),
        };
        let local = || self.consensus.read_index();
        self.index_from_leader(deadline, Method::ReadIndex, codec::encode(&request), local)
            .await
            .map_err(read_error)
    }

    /// The index of an entry that was committed for this call.
    pub async fn log_barrier(&self, deadline: Instant) -> Result<u64> {
        let request = proto::BarrierRequest { timeout_ms: remaining_ms(deadline) };
        let local = || self.consensus.log_barrier();
        self.index_from_leader(deadline, Method::LogBarrier, codec::encode(&request), local)
            .await
            .map_err(read_error)
    }
}

/// Removes "may be applied" from the error of a read, which has no effect.
pub(super) fn read_error(e: Error) -> Error {
    match (e.effect(), e.kind()) {
        (Effect::None, _) => e,
        (Effect::Unknown, ErrorKind::Timeout) => Error::new(
            ErrorKind::Timeout,
            "TIMEOUT",
            "the leader did not answer the read before the deadline",
        ),
        (Effect::Unknown, _) => {
            let cause = std::error::Error::source(&e).and_then(|e| e.downcast_ref::<Error>());
            cause.cloned().unwrap_or(e)
        }
    }
}

fn read_too_long() -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        "the read did not end before its deadline: ask for less at once, or allow it more time",
    )
}
