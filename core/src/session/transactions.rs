//! Runs BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE.

use quorumlite_base::error::Result;

use super::control::{Control, failed, nothing_to_commit};
use super::local::{LocalSession, State};
use super::open::{OpenTransaction, no_savepoint};
use crate::transaction::{LocalTransaction, TransactionMode};

impl LocalSession {
    pub(super) async fn control(&self, state: &mut State, control: Control) -> Result<()> {
        let inner = &*self.inner;
        let Some(open) = &mut state.open else {
            let (mode, savepoint) = match control {
                Control::Begin { mode } => (mode, None),
                Control::Savepoint(name) => (None, Some(name)),
                Control::Commit => return Err(nothing_to_commit()),
                Control::Rollback => {
                    return Err(failed("cannot rollback - no transaction is active"));
                }
                Control::RollbackTo(name) | Control::Release(name) => {
                    return Err(no_savepoint(&name));
                }
            };
            let mode = mode.unwrap_or(match state.settings.get("query_only") {
                0 => inner.options.transaction_mode,
                _ => TransactionMode::Deferred,
            });
            let transaction = LocalTransaction::new(
                &inner.node,
                inner.options.of_transaction(mode),
                inner.options.after,
            )?;
            transaction.set_busy_timeout(state.settings.busy_timeout());
            *inner.transaction.lock() = transaction.canceller();
            if mode == TransactionMode::Immediate {
                transaction.prepare_to_write().await?;
            }
            state.open = Some(OpenTransaction {
                transaction,
                by_savepoint: savepoint.is_some(),
                savepoints: savepoint.into_iter().map(|name| (name, false)).collect(),
                begun: false,
                changed_schema: false,
                foreign_keys_off_ignored: false,
                temporary_rowid: None,
            });
            return Ok(());
        };
        match control {
            Control::Begin { .. } => {
                return Err(failed("cannot start a transaction within a transaction"));
            }
            Control::Savepoint(name) => open.savepoints.push((name, false)),
            Control::RollbackTo(name) => {
                let at = open.savepoint(&name)?;
                open.undo(at).await?;
            }
            Control::Release(name) => {
                let at = open.savepoint(&name)?;
                if at > 0 || !open.by_savepoint {
                    open.release(at).await?;
                } else {
                    state.commit().await?;
                }
            }
            Control::Commit => state.commit().await?,
            Control::Rollback => {
                if let Some(open) = state.open.take() {
                    open.transaction.try_rollback().await?;
                }
            }
        }
        Ok(())
    }
}

impl State {
    async fn commit(&mut self) -> Result<()> {
        if let Some(open) = &self.open {
            // As in SQLite, the application may still repair a violation.
            open.transaction.check_deferred().await?;
        }
        let Some(open) = self.open.take() else { return Ok(()) };
        // This stays if the call is cancelled.
        self.failed_commit = Some(nothing_to_commit());
        self.failed_commit = open.transaction.commit(self.request_id.take()).await.err();
        self.failed_commit.clone().map_or(Ok(()), Err)
    }
}
