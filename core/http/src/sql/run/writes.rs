//! Sends several writes without the write lock, and without a sync for each.

use quorumlite::{
    Consistency, Error, ErrorCode, Result, Statement, TransactionMode, TransactionOptions,
    TransactionResult, WriteOptions,
};

use super::{Run, is_fatal};
use crate::sql::output::Outcome;
use crate::sql::plan::{SentStatement, Steps};

impl Run {
    /// The options of a command that begins with `first`.
    pub(super) fn write_options(&self, first: SentStatement) -> WriteOptions {
        WriteOptions { timeout: self.options.timeout, key: self.options.key_at(first.position) }
    }

    /// Runs writes that succeed or fail independently.
    pub(super) async fn write_each(&mut self, steps: Steps) {
        let (steps, writes): (Vec<_>, Vec<_>) = steps
            .into_iter()
            .map(|(step, statement)| (step, (statement, self.options.key_at(step.position))))
            .unzip();
        let results = self.database.execute_each(writes, self.options.timeout).await;
        match results {
            Ok(results) => {
                for (step, result) in steps.into_iter().zip(results) {
                    _ = self.report(step, result.map(Outcome::from)).await;
                }
            }
            Err(error) => self.abort(error).await,
        }
    }

    /// Runs several statements as one transaction.
    pub(super) async fn write_atomically(&mut self, steps: Steps) {
        let Err(error) = self.write_batch(&steps).await else { return };
        let failed = error.statement().filter(|number| (1..=steps.len()).contains(number));
        let Some(number) = failed else { return self.abort(error).await };
        // rqlite also shows the results that were rolled back, but a failed command returns none.
        let undone = &steps[..number - 1];
        let mut results = self.dry_run(undone).await.unwrap_or_default().into_iter();
        for (step, _) in undone {
            let outcome = results.next().map(Outcome::from).unwrap_or_default();
            _ = self.report(*step, Ok(outcome)).await;
        }
        _ = self
            .report(
                SentStatement::WRITES,
                Err(error.clone().with_message(error.reason().to_owned())),
            )
            .await;
    }

    /// Tries to run the writes of one element as one command. Returns false if a statement failed:
    /// nothing was applied, and the caller must run them singly to keep those before the failure.
    ///
    /// The command and its first statement have the same idempotency key, so a repeated request
    /// cannot apply both.
    pub(super) async fn try_script(&mut self, steps: &[(SentStatement, Statement)]) -> bool {
        let Err(error) = self.write_batch(steps).await else { return true };
        if is_rejection(&error) {
            return false;
        }
        _ = self.report(SentStatement::WRITES, Err(error)).await;
        true
    }

    /// Sends `steps` as one command, and reports their results. It does not report its error.
    async fn write_batch(&mut self, steps: &[(SentStatement, Statement)]) -> Result<()> {
        let options = self.write_options(steps[0].0);
        let results = self.database.execute_batch_with(statements(steps), options).await?;
        for ((step, _), result) in steps.iter().zip(results) {
            _ = self.report(*step, Ok(result.into())).await;
        }
        Ok(())
    }

    /// The results that `steps` would have now. The transaction is never committed.
    async fn dry_run(
        &self,
        steps: &[(SentStatement, Statement)],
    ) -> Result<Vec<TransactionResult>> {
        let transaction = self.database.begin(TransactionOptions {
            mode: Some(TransactionMode::Optimistic),
            consistency: Some(Consistency::Session),
            timeout: self.options.timeout,
            ..TransactionOptions::default()
        })?;
        transaction.execute_batch(statements(steps)).await
    }
}

fn statements(steps: &[(SentStatement, Statement)]) -> Vec<Statement> {
    steps.iter().map(|(_, statement)| statement.clone()).collect()
}

/// Whether a command was certainly not applied, because of its own content.
fn is_rejection(error: &Error) -> bool {
    let was_applied = error.code() == ErrorCode::AlreadyCommitted;
    !(was_applied || error.maybe_applied() || is_fatal(SentStatement::WRITES, error))
}
