//! Lets statements on a session's temporary tables read a transaction's state, and records those
//! reads for validation at commit.

use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::Result;
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{Locked, ReadKind, Snapshot, TemporaryOutcome};

use super::call::CallKind;
use super::local::{AbortOnDrop, LocalTransaction};
use super::progress::over;
use super::record::{Recorded, Validation};

impl LocalTransaction {
    /// Awaits `statement`. Dropping the future aborts the transaction, as the outcome is unknown.
    pub(crate) async fn abort_if_dropped<T>(&self, statement: impl Future<Output = T>) -> T {
        let mut abort_guard = AbortOnDrop(Some(&*self.inner));
        let done = statement.await;
        abort_guard.0 = None;
        done
    }

    /// Calls `work` with the transaction's snapshot and the writes made since.
    ///
    /// # Errors
    /// As [`LocalTransaction::query`].
    pub(crate) async fn run_on_snapshot(
        &self,
        work: impl FnOnce(&Snapshot, &[Statement], Instant, &Cancel) -> Result<TemporaryOutcome>
        + Send
        + 'static,
    ) -> Result<TemporaryOutcome> {
        let inner = &self.inner;
        // Take the snapshot if there is none yet.
        self.run(Vec::new(), CallKind::Read).await?;
        let mut progress = inner.progress().await;
        let _running = inner.running();
        let snapshot = match &progress.lock {
            None => progress.snapshot.clone().ok_or_else(over)?,
            // Another connection cannot see the predecessors' changes in the holder's snapshot.
            Some(lock) => {
                lock.wait_applied(inner.limits()).await?;
                let snapshot = inner.take_snapshot(ReadKind::LockHolder, &inner.cancel).await?;
                if inner.node.core()?.consensus.database().data_version() != lock.base() {
                    return Err(Locked::conflict());
                }
                snapshot
            }
        };
        let (written, deadline, cancel) =
            (progress.written(), inner.deadline(), inner.cancel.clone());
        let outcome = inner.work(false, move || work(&snapshot, &written, deadline, &cancel));
        let mut outcome = outcome.await.inspect_err(|error| inner.snapshot_ended(error))?;
        if progress.lock.is_none() {
            for known in progress.recorded.iter().filter(|r| r.validation == Validation::ByTables) {
                outcome.reads.remove(&known.statement.sql);
            }
            progress.record(outcome.reads.iter().map(|sql| Recorded::tables_of(sql)));
        }
        Ok(outcome)
    }
}
