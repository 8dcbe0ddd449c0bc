//! Savepoints of a [`Transaction`]: places to which it can go back.

use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite_base::error::Result;
use quorumlite_sqlite::StepKind;

use super::call::Kind;
use super::handle::{NO_SAVEPOINT, Transaction};

impl Transaction {
    /// Marks a place to which [`Transaction::return_to_savepoint`] leads back. They nest.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn savepoint(&self) -> Result<()> {
        self.run(Vec::new(), Kind::Act(StepKind::Savepoint, 0)).await.map(drop)
    }

    /// Takes back what was written since the last savepoint, which goes with it.
    ///
    /// # Errors
    /// `Config` (`CONFIG_SAVEPOINT`) where there is none; else as [`Transaction::query`], and then the transaction
    /// cannot be committed any more.
    pub async fn return_to_savepoint(&self) -> Result<()> {
        let result = self.run(Vec::new(), Kind::Act(StepKind::Return, 0)).await.map(drop);
        // What was to be taken back must not be committed.
        result.inspect_err(|error| {
            if error.code() != NO_SAVEPOINT {
                self.fail(error);
            }
        })
    }

    /// Forgets the last savepoint, and keeps what was written since.
    ///
    /// # Errors
    /// As [`Transaction::return_to_savepoint`].
    pub async fn release_savepoint(&self) -> Result<()> {
        self.run(Vec::new(), Kind::Act(StepKind::Release, 0)).await.map(drop)
    }

    /// Begins a block of calls that [`Transaction::end_savepoint`] ends, and returns its number. The bindings make
    /// their own blocks of it, of which a careless caller may run several at once.
    ///
    /// # Errors
    /// As [`Transaction::query`].
    pub async fn begin_savepoint(&self) -> Result<u64> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        self.run(Vec::new(), Kind::Act(StepKind::Savepoint, number)).await?;
        Ok(number)
    }

    /// Ends the block with this number; what it wrote is kept or taken back.
    ///
    /// # Errors
    /// `Config` (`CONFIG_SAVEPOINT`) where a block that began later has not ended; else as [`Transaction::query`].
    /// After any error the transaction cannot be committed: it would hold what a block did that has failed.
    pub async fn end_savepoint(&self, number: u64, keep: bool) -> Result<()> {
        let act = if keep { StepKind::Release } else { StepKind::Return };
        let ended = self.run(Vec::new(), Kind::Act(act, number)).await.map(drop);
        ended.inspect_err(|error| self.fail(error))
    }
}
