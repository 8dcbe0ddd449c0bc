//! Runs a session's writes, and the reads in its transactions.

use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_cluster::consensus::stopped_maybe_applied;
use quorumlite_cluster::{ExternalId, WaitLimits};
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{
    DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, Maintenance, Verb,
    last_insert_rowid_directive, mentions, tokens,
};

use super::counters::Replaced;
use super::local::{Inner, LocalSession, State, no_result, read_only, session_closed};
use super::open::{Form, OpenTransaction};
use super::pragmas::Settings;
use crate::backend::Backend;
use crate::transaction::{Attempts, Transaction, TransactionMode, TransactionResult};

impl LocalSession {
    /// Writes in autocommit mode, or in the open transaction, which also accepts reads.
    pub(super) fn write<'a>(
        &'a self,
        state: &'a mut State,
        mut statements: Vec<Statement>,
        form: Form,
    ) -> Boxed<'a, Result<Vec<TransactionResult>>> {
        boxed(async move {
            state.check()?;
            state.check_open()?;
            state.failed_commit = None;
            let writes = |s: &Statement| Verb::of(&s.sql) != Verb::Read;
            if state.settings.get("query_only") != 0 && statements.iter().any(writes) {
                return Err(read_only());
            }
            if statements.iter().any(|s| state.temporary.is_used_by(&s.sql)) {
                return self.run_temporary(state, statements).await;
            }
            for statement in &mut statements {
                if creates_sequence_table(&statement.sql)
                    && state.settings.get("writable_schema") != 0
                {
                    // The dump's tables have created it. This only checks that it exists.
                    statement.sql = "DELETE FROM sqlite_sequence WHERE 0".into();
                }
                let by_position = matches!(statement.params, Params::Positional(_));
                if let Some(sql) = self.without_limit(state, &statement.sql, by_position).await? {
                    statement.sql = sql;
                }
            }
            let counts: Vec<bool> =
                statements.iter().map(|s| Verb::of(&s.sql) == Verb::Change).collect();
            let first_change = counts.iter().position(|counts| *counts).unwrap_or(counts.len());
            let put = |statement: &mut Statement| match Verb::of(&statement.sql) {
                // DDL would store the current values in the schema.
                Verb::Other => Replaced::default(),
                _ => self.inner.counters.lock().substitute(statement),
            };
            let replaced: Vec<_> = statements.iter_mut().take(first_change + 1).map(put).collect();
            let callbacks = self.callbacks();
            let failed = |error: Error| {
                if error.kind() == ErrorKind::Constraint && counts.contains(&true) {
                    let nothing = TransactionResult::of_rows(Rows::default());
                    self.inner.counters.lock().wrote(&nothing);
                }
                callbacks.explain(error)
            };
            let State { open, settings, request_id, needs_transaction, .. } = state;
            let mut results = match open {
                None => {
                    let asks = |s: &Statement| mentions(&s.sql, "last_insert_rowid");
                    let replicated = self.replicated(settings);
                    let before = self.before(settings, replicated, statements.iter().any(asks));
                    let skipped = before.len();
                    let all = before
                        .into_iter()
                        .chain(statements)
                        .map(|s| s.with_settings(replicated))
                        .collect();
                    let written = self.autocommit(
                        all,
                        skipped,
                        &callbacks,
                        settings.busy_timeout(),
                        request_id.take(),
                    );
                    let Some(written) = boxed(written).await.map_err(failed)? else {
                        *needs_transaction = true;
                        return Err(no_result());
                    };
                    settings.defer_foreign_keys = false;
                    written
                }
                Some(current) => {
                    current.transaction.set_callbacks(callbacks.clone());
                    current.transaction.set_busy_timeout(settings.busy_timeout());
                    if !current.begun && statements.iter().any(writes) {
                        // Lock first, or the settings would take a snapshot of their own.
                        current.transaction.prepare_to_write().await?;
                    }
                    self.begin_once(current, settings).await?;
                    let changes_schema = statements.iter().any(|s| Verb::of(&s.sql) == Verb::Other);
                    let results = current.run(statements, form).await.map_err(failed)?;
                    current.changed_schema |= changes_schema;
                    results
                }
            };
            replaced.iter().zip(&mut results).for_each(|(put, result)| put.restore(result));
            let mut counters = self.inner.counters.lock();
            for (result, _) in results.iter().zip(&counts).filter(|(_, counts)| **counts) {
                counters.wrote(result);
            }
            Ok(results)
        })
    }

    /// Passes the settings to the transaction, and sends the directives before its first statement.
    pub(super) async fn begin_once(
        &self,
        open: &mut OpenTransaction,
        settings: &mut Settings,
    ) -> Result<()> {
        let replicated = self.replicated(settings);
        open.transaction.set_settings(replicated);
        if !open.begun {
            for statement in self.before(settings, replicated, true) {
                open.transaction.execute(statement.sql, ()).await?;
            }
            settings.defer_foreign_keys = false;
            open.begun = true;
        }
        Ok(())
    }

    /// Sends one command if possible, and otherwise runs a transaction. With the request `id` of a
    /// client it returns `None` instead, because the client needs the results before the commit.
    /// The first `skipped` statements are directives.
    async fn autocommit(
        &self,
        all: Arc<[Statement]>,
        skipped: usize,
        callbacks: &Callbacks,
        busy_timeout: Duration,
        id: Option<ExternalId>,
    ) -> Result<Option<Vec<TransactionResult>>> {
        let Inner { node, options, closing, .. } = &*self.inner;
        if !callbacks.has_hooks() || Maintenance::of(&all).is_some() {
            let limits = WaitLimits {
                deadline: node.deadline(options.timeout),
                busy_timeout: Some(busy_timeout),
                long_running: options.timeout.is_none(),
            };
            let writes = &node.core()?.writes;
            // Closing lets a write finish, but does not wait for another transaction.
            let abandoned = async {
                _ = closing.unless(std::future::pending::<Result<()>>()).await;
                while !writes.is_locked() {
                    env::sleep(Duration::from_millis(50)).await;
                }
            };
            let written = tokio::select! {
                biased;
                written = node.write_within(all.clone(), None, limits, id) => written,
                () = abandoned => Err(stopped_maybe_applied(&session_closed())),
            };
            match written {
                // Speculative execution invokes callbacks, and measures the budget that is needed.
                Err(error)
                    if callbacks.missing_write_function(&error).is_some()
                        || matches!(error.code(), "BUSY_COMMAND_TOO_LARGE" | "SQL_TOO_LONG") => {}
                Err(error) if error.code() == "SQLITE_BUSY" => {
                    return match boxed(self.is_no_op(&all[skipped..])).await {
                        true => Ok(Some(vec![TransactionResult::of_rows(Rows::default())])),
                        false => Err(error),
                    };
                }
                written => {
                    let results = written?.into_iter().skip(skipped);
                    return Ok(Some(results.map(TransactionResult::committed).collect()));
                }
            }
        }
        if id.is_some() {
            return Ok(None);
        }
        let (before, statements) = all.split_at(skipped);
        let attempt = |transaction: Transaction| async move {
            let transaction = transaction.into_local().ok_or_else(no_result)?;
            *self.inner.transaction.lock() = transaction.canceller();
            transaction.set_busy_timeout(busy_timeout);
            transaction.execute_batch(before.to_vec()).await?;
            transaction.set_callbacks(callbacks.clone());
            transaction.execute_batch(statements.to_vec()).await
        };
        let options = options.of_transaction(TransactionMode::Immediate);
        Attempts::new(&Backend::Local(node.clone()), options).run(attempt).await.map(Some)
    }

    /// Whether this is one schema change with nothing to do, which needs no write lock.
    async fn is_no_op(&self, statements: &[Statement]) -> bool {
        let [statement] = statements else { return false };
        let mut read = self.read_options(self.inner.closing.clone());
        read.consistency = Some(Consistency::Linearizable);
        let node = &self.inner.node;
        let Ok(core) = node.core() else { return false };
        // The write that did the work may still be waiting for the holders of read leases.
        node.is_no_op(statement, read).await
            && core
                .writes
                .acknowledge(node.position_upper_bound(), node.deadline(None))
                .await
                .is_ok()
    }

    /// The settings for statements that may enter the log. While a member runs an older build,
    /// foreign keys use a directive, and double-quoted strings follow the database.
    pub(super) fn replicated(&self, settings: &Settings) -> ConnectionSettings {
        if self.inner.node.replicates_settings() {
            return settings.connection;
        }
        let unset = ConnectionSetting::WITH_DATABASE_DEFAULT.into_iter();
        unset.fold(settings.connection, |all, setting| all.with(setting, None))
    }

    /// Statements that set up the session's state, including its last rowid if `rowid` is set.
    fn before(
        &self,
        settings: &Settings,
        replicated: ConnectionSettings,
        rowid: bool,
    ) -> Vec<Statement> {
        let mut before = Vec::new();
        if let Some(on) = settings.foreign_keys()
            && replicated.get(ConnectionSetting::ForeignKeys).is_none()
        {
            before.push(if on { FOREIGN_KEYS_ON } else { FOREIGN_KEYS_OFF }.into());
        }
        if settings.defer_foreign_keys {
            before.push(DEFER_FOREIGN_KEYS.into());
        }
        let last = self.inner.counters.lock().last_insert_rowid();
        if rowid && last != 0 {
            before.push(last_insert_rowid_directive(last).into());
        }
        before
    }
}

/// Whether `sql` is the statement that `.dump` writes for AUTOINCREMENT since SQLite 3.51.
fn creates_sequence_table(sql: &str) -> bool {
    tokens(sql).take(6).eq(["CREATE", "TABLE", "IF", "NOT", "EXISTS", "sqlite_sequence"])
}
