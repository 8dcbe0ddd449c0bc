//! What an application can do with a rejected write: look at its rows, and apply it again.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::Statement;
use quorumlite_sqlite::{Limits, Origin, Reapplied, Scope};

use super::PendingWrites;
use crate::codec::{self, check_size};
use crate::directory::outbox_files::WriteState;
use crate::proto::{Clock, OutboxRecord, RowChange};

impl PendingWrites {
    /// The rejected writes, oldest first, with what the device now has in their rows.
    pub(crate) async fn rejected(self: &Arc<Self>) -> Result<Vec<OutboxRecord>> {
        let mut records =
            self.with_state(|_, state| state.store.list(WriteState::Rejected)).await?;
        let this = self.clone();
        env::blocking(move || {
            for record in &mut records {
                record.found = match this.find_rows(record) {
                    Err(error) if is_gone(&error) => Vec::new(),
                    found => found?,
                };
            }
            Ok(records)
        })
        .await
    }

    fn find_rows(&self, record: &OutboxRecord) -> Result<Vec<RowChange>> {
        let exists = self.replica.consensus.store().state(&record.database).exists();
        let Some(changes) = record.changes.clone().filter(|_| exists) else {
            return Ok(Vec::new());
        };
        let changes = codec::changes_from_proto(changes)?;
        let mut connection = self.pool.take(&record.database, Scope::Query, Origin::Application)?;
        connection.native().set_shows_pending_writes(false);
        let limits = Limits { cancel: self.closing.clone(), ..Limits::none() };
        let found =
            connection.find_rows(&changes, &limits).inspect_err(|_| connection.discard())?;
        let row = |values: &Option<Vec<_>>| RowChange {
            new: values.as_deref().map(codec::row_to_proto),
            ..RowChange::default()
        };
        Ok(found.iter().map(row).collect())
    }

    /// Replaces the rejected write `id` by a pending one, and returns the ID of that. Its statements
    /// get `clock`, and may run for `timeout`.
    ///
    /// # Errors
    /// As [`PendingWrites::add`], after which the write stays rejected. `CONFIG_INVALID` if it is not.
    pub(crate) async fn apply_again(
        self: &Arc<Self>,
        id: u64,
        clock: Clock,
        timeout: Duration,
    ) -> Result<u64> {
        let deadline = env::now() + timeout;
        self.with_locked(self.lock_until(deadline).await?, move |this, state| {
            let rejected = state.store.read_rejected(id)?;
            this.replica.check_token_writes(&rejected.database)?;
            let originals = codec::statements_from_proto(rejected.statements)?;
            let changes = rejected.changes.map(codec::changes_from_proto).transpose()?;
            let opaque = Vec::from_iter(rejected.opaque_statements.iter().map(|at| *at as usize));
            let again = Reapplied::new(&originals, changes.as_ref(), &opaque);
            let bytes = again.statements.iter().map(Statement::size).sum();
            check_size(bytes, again.statements.len()).map_err(|error| {
                error.context("applying a write again takes a statement for each of its rows")
            })?;
            let mut record = OutboxRecord {
                database: rejected.database,
                statements: again.statements.iter().map(codec::statement_to_proto).collect(),
                clock: Some(clock),
                replaces: id,
                ..OutboxRecord::default()
            };
            this.add_record(state, &mut record, timeout, &|results| again.check(results))?;
            Ok(record.id())
        })
        .await
    }
}

/// Whether `error` says that the device no longer has the database.
fn is_gone(error: &Error) -> bool {
    matches!(
        error.code(),
        ErrorCode::ConfigDatabaseUnknown
            | ErrorCode::ForbiddenDatabase
            | ErrorCode::DatabaseReplaced
    )
}
