//! Savepoints of a [`LocalTransaction`] (<https://www.sqlite.org/lang_savepoint.html>).

use std::sync::atomic::{AtomicU64, Ordering};

use quorumlite_base::error::Result;
use quorumlite_sqlite::StepKind;

use super::call::CallKind;
use super::local::LocalTransaction;
use super::run::NO_SAVEPOINT;

impl LocalTransaction {
    pub(crate) async fn savepoint(&self) -> Result<()> {
        self.run(Vec::new(), CallKind::Savepoint(StepKind::Savepoint, 0)).await.map(drop)
    }

    pub(crate) async fn rollback_to_savepoint(&self) -> Result<()> {
        let result =
            self.run(Vec::new(), CallKind::Savepoint(StepKind::RollBack, 0)).await.map(drop);
        // Writes that should have been rolled back must not commit.
        result.inspect_err(|error| {
            if error.code() != NO_SAVEPOINT {
                self.fail(error);
            }
        })
    }

    pub(crate) async fn release_savepoint(&self) -> Result<()> {
        self.run(Vec::new(), CallKind::Savepoint(StepKind::Release, 0)).await.map(drop)
    }

    pub(crate) async fn begin_savepoint(&self) -> Result<u64> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        self.run(Vec::new(), CallKind::Savepoint(StepKind::Savepoint, number)).await?;
        Ok(number)
    }

    pub(crate) async fn end_savepoint(&self, number: u64, keep: bool) -> Result<()> {
        let act = if keep { StepKind::Release } else { StepKind::RollBack };
        let ended = self.run(Vec::new(), CallKind::Savepoint(act, number)).await.map(drop);
        ended.inspect_err(|error| self.fail(error))
    }
}
