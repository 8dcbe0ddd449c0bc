//! Runs a request in its own session. Transactions, PRAGMAs and temporary tables end with it.

use quorumlite::{Error, ErrorCode, Result, Session, SessionOptions, Statement, TransactionMode};

use super::Run;
use super::reads::qualified_names;
use crate::sql::output::Outcome;
use crate::sql::plan::{Kind, SentStatement, Steps};

impl Run {
    /// Fails only before the first statement.
    pub(super) async fn run_in_session(&mut self, steps: Steps) -> Result<()> {
        if self.options.key.is_some() {
            return Err(Error::invalid(
                "Idempotency-Key does not support statements that use connection state, such as \
                 BEGIN or PRAGMA: leave them out, and use the transaction query parameter",
            ));
        }
        // Clients do not expect conflicts, so a transaction that will write locks before it reads.
        let writes = steps.iter().any(|(step, _)| step.kind == Kind::Write);
        let transaction_mode =
            if writes { TransactionMode::Immediate } else { TransactionMode::Deferred };
        let session =
            self.database.session(SessionOptions { transaction_mode, ..self.session_options() })?;
        if self.options.transaction {
            session.execute("BEGIN", ()).await?;
        }
        if self.run_steps(&session, steps).await {
            if self.options.transaction {
                if let Err(error) = session.execute("COMMIT", ()).await {
                    self.abort(error).await;
                }
            } else if session.in_transaction() {
                self.fatal = Some(left_open());
            }
        }
        self.index = session.index();
        session.close().await;
        Ok(())
    }

    /// Returns false if an error ended the request early.
    async fn run_steps(&mut self, session: &Session, steps: Steps) -> bool {
        let last = steps.len() - 1;
        let mut skips = false;
        for (step, statement) in steps {
            if skips {
                skips = !step.is_last;
                continue;
            }
            let was_open = session.in_transaction();
            let mut outcome = self.run_step(session, step, statement).await;
            let is_open = session.in_transaction();
            if is_open && step.position == last && !self.options.transaction {
                outcome = outcome.and(Err(left_open()));
            }
            self.output.in_transaction = is_open;
            let Err(error) = self.report(step, outcome).await else { continue };
            if self.options.transaction || self.fatal.is_some() {
                return false;
            }
            // The rest of a transaction that has failed must not run without its start.
            if was_open && (!is_open || step.kind == Kind::TransactionEnd || self.output.is_full())
            {
                self.fatal = Some(error);
                return false;
            }
            skips = !step.is_last;
        }
        true
    }

    async fn run_step(
        &self,
        session: &Session,
        step: SentStatement,
        statement: Statement,
    ) -> Result<Outcome> {
        let names = match step.kind {
            Kind::Blank => return Ok(Outcome::default()),
            Kind::TransactionEnd if self.options.transaction => {
                return Err(Error::new(
                    ErrorCode::ForbiddenStatement,
                    "COMMIT and ROLLBACK cannot be combined with the transaction query parameter",
                ));
            }
            Kind::Read if self.options.qualify_columns => {
                qualified_names(session, &statement.sql).await?
            }
            _ => Vec::new(),
        };
        let (result, stream) = session.execute_streaming(statement.sql, statement.params).await?;
        Ok(Outcome { stream, names, ..Outcome::from(result) })
    }
}

fn left_open() -> Error {
    let message = "the request ended inside a transaction, which was rolled back: send BEGIN and \
                   COMMIT in one request, and correct any statement that failed between them";
    Error::new(ErrorCode::SqlInvalid, message)
}
