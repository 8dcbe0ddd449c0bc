//! Savepoints of a [`Transaction`] (<https://www.sqlite.org/lang_savepoint.html>).

use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite_base::error::Result;
use quorumlite_sqlite::StepKind;

use super::call::CallKind;
use super::handle::Transaction;
use super::run::NO_SAVEPOINT;

impl Transaction {
    /// Creates a savepoint for [`Transaction::rollback_to_savepoint`]. Savepoints nest.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn savepoint(&self) -> Result<()> {
        self.run(Vec::new(), CallKind::Savepoint(StepKind::Savepoint, 0)).await.map(drop)
    }

    /// Rolls back to the latest savepoint and releases it.
    ///
    /// # Errors
    /// `Config` (`CONFIG_SAVEPOINT`) if there is no savepoint. Otherwise as [`Transaction::query`],
    /// after which the transaction cannot commit.
    pub async fn rollback_to_savepoint(&self) -> Result<()> {
        let result =
            self.run(Vec::new(), CallKind::Savepoint(StepKind::RollBack, 0)).await.map(drop);
        // Writes that should have been rolled back must not commit.
        result.inspect_err(|error| {
            if error.code() != NO_SAVEPOINT {
                self.fail(error);
            }
        })
    }

    /// Releases the latest savepoint, keeping the writes made since.
    ///
    /// # Errors
    /// As [`Transaction::rollback_to_savepoint`].
    pub async fn release_savepoint(&self) -> Result<()> {
        self.run(Vec::new(), CallKind::Savepoint(StepKind::Release, 0)).await.map(drop)
    }

    /// Creates a savepoint and returns its number for [`Transaction::end_savepoint`]. Bindings use
    /// this for nested blocks, which a caller might wrongly overlap.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn begin_savepoint(&self) -> Result<u64> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        self.run(Vec::new(), CallKind::Savepoint(StepKind::Savepoint, number)).await?;
        Ok(number)
    }

    /// Ends the numbered savepoint, keeping or rolling back its writes.
    ///
    /// # Errors
    /// `Config` (`CONFIG_SAVEPOINT`) if a later savepoint is open; else as [`Transaction::query`].
    /// After any error the transaction cannot commit, since it may contain a failed block's writes.
    pub async fn end_savepoint(&self, number: u64, keep: bool) -> Result<()> {
        let act = if keep { StepKind::Release } else { StepKind::RollBack };
        let ended = self.run(Vec::new(), CallKind::Savepoint(act, number)).await.map(drop);
        ended.inspect_err(|error| self.fail(error))
    }
}
