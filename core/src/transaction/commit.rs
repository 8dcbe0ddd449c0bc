//! The commit of a transaction, and whether the replicas have to run its reads again.
//!
//! They need not where nobody has written the tables of these reads. What a replica remembers must decide nothing, so this node
//! looks, and says in the commit up to which log index that is so; the reads are left out where the commit comes right after
//! that index, which the log alone tells. For reads that take long a write reservation sees to that.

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

/// About what a step of a budget takes.
const STEP: Duration = Duration::from_nanos(10);
/// Reads that take less hold up others for less than a write reservation does: this, and so many round trips.
const RESERVATION_COST: Duration = Duration::from_millis(5);
const RESERVATION_ROUND_TRIPS: u32 = 2;
/// To free statements of more bytes takes milliseconds, for which their caller need not wait.
const LARGE: usize = 1 << 20;

impl Transaction {
    /// Commits and returns the log index. The commit is then durable on a majority of the voters
    /// and applied on the leader. A transaction without writes sends nothing and returns its
    /// snapshot's index.
    ///
    /// # Errors
    /// `Conflict` (`CONFLICT`): nothing was applied, run the transaction again. `Constraint`: a deferred foreign
    /// key is violated. Otherwise as [`Node::execute`](crate::Node::execute): a `Timeout` with the code
    /// `TIMEOUT_MAYBE_APPLIED` may still be applied.
    pub fn commit(&self) -> impl Future<Output = Result<u64>> + Send {
        boxed(async move {
            if self.inner.is_lent.load(Ordering::Acquire) {
                let message = "a migration does not commit its transaction: just return";
                return Err(Error::config("CONFIG_MIGRATION", message));
            }
            self.inner.commit().await
        })
    }

    /// For the function of a migration, which must not commit a half of it, nor a dry run.
    pub(crate) fn lent(self) -> Transaction {
        self.inner.is_lent.store(true, Ordering::Release);
        self
    }

    /// Commits one that is [lent](Transaction::lent).
    pub(crate) fn commit_lent(&self) -> impl Future<Output = Result<u64>> + Send {
        boxed(self.inner.commit())
    }
}

impl Inner {
    async fn commit(&self) -> Result<u64> {
        let _in_flight = self.node.writes().token();
        let mut progress = std::mem::take(&mut *self.progress.lock().await);
        self.end()?;
        let core = self.node.core()?;
        let read = progress.let_go();
        if !progress.recorded.iter().any(|recorded| recorded.writes) {
            return Ok(*self.committed.get_or_init(|| read));
        }
        let numbers: Vec<_> = progress.recorded.iter().map(|r| r.numbers.clone()).collect();
        let result = self.send(core, progress, read).await;
        core.counters.wrote(&result);
        for (numbers, result) in numbers.iter().zip(result.iter().flatten()) {
            if let Some(numbers) = numbers {
                numbers.commit(result);
            }
        }
        let index = match &result {
            Ok(results) => results.last().map(|result| result.index),
            Err(error) => error.index(),
        };
        let index = index.unwrap_or(0);
        self.node.advance_to(index);
        result.inspect_err(|error| self.note(error))?;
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
        let time = STEP * u32::try_from(steps).unwrap_or(u32::MAX);
        let is_long = |beyond| beyond > core.peers.longest_round_trip() * RESERVATION_ROUND_TRIPS;
        // Those that can be compared must not make those fail that cannot.
        let is_chosen = |r: &Recorded| r.query_steps.is_some() && r.is_local == is_local;
        let mut unwritten = read;
        if is_local || time.checked_sub(RESERVATION_COST).is_some_and(is_long) {
            let read_set = self.read_set(&progress.recorded, is_chosen, read);
            match Box::pin(self.keep_unwritten(core, &mut progress, read_set, deadline)).await {
                Ok(Some(index)) => unwritten = index,
                Ok(None) if is_local => return Err(not_comparable()),
                Err(error) if is_local => return Err(error),
                // The replicas compare.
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
        if progress.bytes > LARGE {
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

    /// Where nobody has written these tables: takes a write reservation, and says up to which log index that is so.
    async fn keep_unwritten(
        &self,
        core: &Arc<ClusterCore>,
        progress: &mut Progress,
        read_set: ReadSet,
        deadline: Instant,
    ) -> Result<Option<u64>> {
        let advance = async |read_set: ReadSet| {
            let (database, cancel) = (core.consensus.database().clone(), self.cancel.clone());
            let kept = self.node.reads().token();
            let work = blocking::run(move || {
                let _kept = kept;
                database.validate(read_set, deadline, &cancel)
            });
            work.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))
        };
        // Most of the work, while nobody waits.
        let Some(read_set) = advance(read_set).await? else { return Ok(None) };
        if !progress.reservation.as_ref().is_some_and(WriteReservation::has_time_left) {
            progress.reservation = None;
            progress.reservation =
                core.reservations.reserve_writes(self.patience, deadline).await?;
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
        "somebody else wrote meanwhile, maybe to a table that the transaction has read with a function, a collation or \
         an authorizer of the application's, or together with a temporary table. Nothing of it was applied: run the transaction again",
    )
}
