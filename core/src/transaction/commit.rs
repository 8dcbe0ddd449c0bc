//! Ends a transaction: commits it with or without the write lock, or rolls it back.

use std::sync::Arc;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::{ClusterCore, ExternalId};

use super::local::{Inner, LocalTransaction};
use super::locking::STEP_TIME;
use super::progress::{MAX_INLINE_DROP, Progress, into_steps, over};

/// Freeing more bytes of statements than this takes milliseconds, so it runs in the background.
const BACKGROUND_DROP_BYTES: usize = 1 << 20;

impl LocalTransaction {
    /// Commits with the request ID of a client, or else with one of this node.
    pub(crate) fn commit(&self, id: Option<ExternalId>) -> Boxed<'_, Result<u64>> {
        boxed(self.inner.commit(id))
    }

    /// Fails if a deferred foreign key is violated, and leaves the transaction open.
    pub(crate) async fn check_deferred(&self) -> Result<()> {
        deferred_violation(&*self.inner.progress().await)
            .filter(|_| self.check().is_ok())
            .map_or(Ok(()), Err)
    }

    pub(crate) fn rollback(&self) -> impl Future<Output = ()> + Send {
        boxed(async move { _ = self.try_rollback().await })
    }

    /// Rolls back. Fails with `Conflict` if the transaction has seen changes that did not commit.
    pub(crate) async fn try_rollback(&self) -> Result<()> {
        // An open cursor spools its rows in the background, without the write lock.
        let progress = std::mem::take(&mut *self.inner.progress.lock().await);
        match self.inner.end() {
            Ok(()) => self.inner.discard(progress).await.map(drop),
            Err(_) => Ok(()),
        }
    }
}

impl Inner {
    async fn commit(self: &Arc<Self>, id: Option<ExternalId>) -> Result<u64> {
        let _in_flight = self.node.writes().token();
        let mut progress = std::mem::take(&mut *self.progress().await);
        self.end()?;
        let core = self.node.core()?;
        if !progress.has_writes || self.is_no_op_on_device(&mut progress).await {
            let index = boxed(self.discard(progress)).await?;
            return Ok(*self.committed.get_or_init(|| index));
        }
        // A holder's reads are checked here, instead of being repeated on every replica.
        if progress.lock.is_none()
            && (progress.needs_lock || self.costly_reads(&progress.recorded).is_some())
        {
            self.lock(&mut progress).await?;
        }
        let started = env::now();
        let result = match progress.lock {
            Some(_) => self.commit_locked(progress, id).await,
            None => boxed(self.commit_optimistic(core, progress, id)).await,
        };
        core.counters.write_latency.record(env::since(started));
        core.counters.wrote(&result);
        self.node
            .advance_to(result.as_ref().map_or_else(|e| e.index().unwrap_or(0), |index| *index));
        let index = result.inspect_err(|error| self.record_conflict(error))?;
        Ok(*self.committed.get_or_init(|| index))
    }

    async fn is_no_op_on_device(&self, progress: &mut Progress) -> bool {
        // The record of a lock holder lacks what was sent in chunks.
        if !self.node.is_dial_out() || progress.lock.is_some() || self.key.is_some() {
            return false;
        }
        let writes = progress.recorded.iter().filter(|r| r.writes).map(|r| &r.statement).collect();
        self.node.creates_only_existing(writes).await
    }

    async fn commit_locked(&self, mut progress: Progress, id: Option<ExternalId>) -> Result<u64> {
        // A failure during apply would also fail the transactions that follow.
        if let Some(violation) = deferred_violation(&progress) {
            return boxed(self.discard(progress)).await.and(Err(violation));
        }
        self.send_chunks(&mut progress).await?;
        let (used, mut limits) = (progress.steps, self.limits());
        limits.deadline += STEP_TIME.mul_f64(used as f64);
        let (statements, steps) = into_steps(progress.take_record(), 0);
        let lock = progress.lock.as_mut().ok_or_else(over)?;
        let committed =
            lock.commit(&statements, &steps, self.key, used, limits, self.node.caller(id));
        progress.may_be_large |= steps.len() > MAX_INLINE_DROP;
        progress.pass_on();
        committed.await
    }

    async fn commit_optimistic(
        &self,
        core: &ClusterCore,
        mut progress: Progress,
        id: Option<ExternalId>,
    ) -> Result<u64> {
        let (read, bytes) = (progress.release_snapshot(), progress.bytes);
        let counts: Vec<_> = progress.recorded.iter().map(|r| r.counts.clone()).collect();
        let (statements, steps) = into_steps(progress.take_record(), read);
        let statements: Arc<[_]> = statements.into();
        let (key, caller) = (self.key.as_ref(), self.node.caller(id));
        let result = core.writes.commit(&statements, &steps, key, self.limits(), caller).await;
        if bytes > BACKGROUND_DROP_BYTES {
            drop(blocking::run(move || drop(statements)));
        }
        let results = result?;
        for (counts, result) in counts.iter().zip(&results) {
            if let Some(counts) = counts {
                counts.commit(result);
            }
        }
        Ok(results.last().map_or(0, |result| result.index))
    }

    /// Ends the transaction without sending anything. Returns a log index that covers its reads.
    pub(super) async fn discard(&self, mut progress: Progress) -> Result<u64> {
        let read = progress.snapshot.as_ref().map_or(0, |snapshot| snapshot.index());
        let predecessors =
            progress.lock.as_ref().map(|lock| lock.predecessors(self.limits().deadline));
        progress.may_pass_on &= !progress.has_writes && progress.query.is_none();
        progress.pass_on();
        drop(progress);
        match predecessors.filter(|_| !InjectedBug::AcknowledgeDirtyRead.is_active()) {
            None => Ok(read),
            Some(committed) => {
                let index =
                    self.cancel.unless(committed).await.inspect_err(|e| self.record_conflict(e))?;
                self.node.advance_to(index);
                Ok(read.max(index))
            }
        }
    }
}

fn deferred_violation(progress: &Progress) -> Option<Error> {
    progress.snapshot.as_ref().filter(|_| progress.has_writes)?.deferred_violation()
}
