//! Commits a transaction, and decides whether replicas must repeat its reads.
//!
//! Reads of unmodified tables can be skipped, but that must depend on the log alone. So this node
//! validates the read set and records up to which index it holds. Replicas skip the reads if the
//! commit directly follows that index, which a write reservation ensures for long reads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::ExecuteResult;
use quorumlite_cluster::{ClusterCore, WriteReservation};
use quorumlite_sqlite::ReadSet;

use super::handle::{Inner, Progress, Transaction};
use super::record::Recorded;

/// The approximate duration of one step of the execution budget.
const STEP_TIME: Duration = Duration::from_nanos(10);
/// A reservation costs this plus the round trips below. Shorter reads are cheaper to repeat.
const RESERVATION_COST: Duration = Duration::from_millis(5);
const RESERVATION_ROUND_TRIPS: u32 = 2;
/// Freeing more bytes of statements than this takes milliseconds, so it runs in the background.
const BACKGROUND_DROP_BYTES: usize = 1 << 20;

impl Transaction {
    /// Commits and returns the log index. The commit is then durable on a majority of the voters
    /// and applied on the leader. A transaction without writes sends nothing and returns its
    /// snapshot's index.
    ///
    /// # Errors
    /// `Conflict` (`CONFLICT`): nothing was applied, run the transaction again. `Constraint`: a
    /// deferred foreign key is violated. Otherwise as [`Node::execute`](crate::Node::execute): a
    /// `Timeout` with the code `TIMEOUT_MAYBE_APPLIED` may still be applied.
    pub fn commit(&self) -> impl Future<Output = Result<u64>> + Send {
        boxed(async move {
            if self.inner.is_managed.load(Ordering::Acquire) {
                let message = "a migration must not commit its transaction: just return";
                return Err(Error::config("CONFIG_MIGRATION", message));
            }
            self.inner.commit().await
        })
    }

    /// Forbids `commit`, so a migration function cannot commit partial work or a dry run.
    pub(crate) fn managed(self) -> Transaction {
        self.inner.is_managed.store(true, Ordering::Release);
        self
    }

    /// Commits a [managed](Transaction::managed) transaction.
    pub(crate) fn commit_managed(&self) -> impl Future<Output = Result<u64>> + Send {
        boxed(self.inner.commit())
    }
}

impl Inner {
    async fn commit(&self) -> Result<u64> {
        let _in_flight = self.node.writes().token();
        let mut progress = std::mem::take(&mut *self.progress.lock().await);
        self.end()?;
        let core = self.node.core()?;
        let read = progress.release_snapshot();
        if !progress.recorded.iter().any(|recorded| recorded.writes) {
            return Ok(*self.committed.get_or_init(|| read));
        }
        let counts: Vec<_> = progress.recorded.iter().map(|r| r.counts.clone()).collect();
        let result = self.send(core, progress, read).await;
        core.counters.wrote(&result);
        for (counts, result) in counts.iter().zip(result.iter().flatten()) {
            if let Some(counts) = counts {
                counts.commit(result);
            }
        }
        let index = match &result {
            Ok(results) => results.last().map(|result| result.index),
            Err(error) => error.index(),
        };
        let index = index.unwrap_or(0);
        self.node.advance_to(index);
        result.inspect_err(|error| self.record_conflict(error))?;
        Ok(*self.committed.get_or_init(|| index))
    }

    async fn send(
        &self,
        core: &Arc<ClusterCore>,
        mut progress: Progress,
        read: u64,
    ) -> Result<Vec<ExecuteResult>> {
        let deadline = self.node.deadline(self.options.timeout);
        let is_local = progress.recorded.iter().any(|recorded| recorded.is_local);
        let steps: u64 = progress.recorded.iter().filter_map(|recorded| recorded.query_steps).sum();
        let time = STEP_TIME * u32::try_from(steps).unwrap_or(u32::MAX);
        let is_long = |beyond| beyond > core.peers.longest_round_trip() * RESERVATION_ROUND_TRIPS;
        // If there are local-only reads, validate just those: replicas can compare the others.
        let is_chosen = |r: &Recorded| r.query_steps.is_some() && r.is_local == is_local;
        let mut unwritten = read;
        if is_local || time.checked_sub(RESERVATION_COST).is_some_and(is_long) {
            let read_set = self.read_set(&progress.recorded, is_chosen, read);
            match Box::pin(self.validate_and_reserve(core, &mut progress, read_set, deadline)).await
            {
                Ok(Some(index)) => unwritten = index,
                Ok(None) if is_local => return Err(not_comparable()),
                Err(error) if is_local => return Err(error),
                // Fall back to comparing results on the replicas.
                Ok(None) | Err(_) => {}
            }
        }
        let step = |recorded: Recorded| {
            let holds_after = if is_chosen(&recorded) { unwritten } else { read };
            recorded.into_step(holds_after)
        };
        let (statements, steps): (Vec<_>, Vec<_>) = progress.recorded.into_iter().map(step).unzip();
        let statements: Arc<[_]> = statements.into();
        let reservation = progress.reservation.as_ref().map_or(0, WriteReservation::number);
        let result =
            core.writes.commit(&statements, &steps, self.key.as_ref(), reservation, deadline).await;
        if let Some(reservation) = progress.reservation {
            reservation.used();
        }
        if progress.bytes > BACKGROUND_DROP_BYTES {
            drop(blocking::run(move || drop(statements)));
        }
        result
    }

    fn read_set(
        &self,
        recorded: &[Recorded],
        is_chosen: impl Fn(&Recorded) -> bool,
        read: u64,
    ) -> ReadSet {
        let reads = recorded.iter().filter(|r| is_chosen(r)).map(|r| &r.statement);
        let before = recorded.iter().rev().skip_while(|r| !is_chosen(r));
        let writes = before.filter(|r| r.query_steps.is_none()).map(|r| &r.statement);
        ReadSet::of(reads.collect(), writes.collect(), self.callbacks.lock().clone(), read)
    }

    /// If the read set is unmodified, takes a write reservation and returns the validated index.
    async fn validate_and_reserve(
        &self,
        core: &Arc<ClusterCore>,
        progress: &mut Progress,
        read_set: ReadSet,
        deadline: Instant,
    ) -> Result<Option<u64>> {
        let advance = async |read_set: ReadSet| {
            let (database, cancel) = (core.consensus.database().clone(), self.cancel.clone());
            let read_guard = self.node.reads().token();
            let work = blocking::run(move || {
                let _read_guard = read_guard;
                database.validate(read_set, deadline, &cancel)
            });
            work.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
        };
        // Do most of the validation before blocking other writers.
        let Some(read_set) = advance(read_set).await? else { return Ok(None) };
        if !progress.reservation.as_ref().is_some_and(WriteReservation::has_time_left) {
            progress.reservation = None;
            progress.reservation =
                core.reservations.reserve_writes(self.reservation_timeout, deadline).await?;
        }
        core.replica
            .wait_applied(
                progress.reservation.as_ref().map_or(0, |reservation| reservation.index),
                deadline,
            )
            .await?;
        Ok(advance(read_set).await?.map(|read_set| read_set.index()))
    }
}

fn not_comparable() -> Error {
    Error::new(
        ErrorKind::Conflict,
        "CONFLICT",
        "a concurrent write may have changed a table that the transaction read with a user-defined \
         function, collation or authorizer, or with a temporary table. Nothing was applied: run the transaction again",
    )
}
