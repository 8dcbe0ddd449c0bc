//! [`Session`]: the handle.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::callbacks::{Callbacks, forbidden_in_write};
use quorumlite_sqlite::{
    ChangeCounters, DEFER_FOREIGN_KEYS, FOREIGN_KEYS_OFF, FOREIGN_KEYS_ON, StatementInfo, Verb,
    first_statement, is_independent_of_transaction, last_insert_rowid_directive, mentions,
};

use super::authorize::is_ignored;
use super::control::{Control, control, failed};
use super::counters::{Counters, Replaced};
use super::description_cache::{DescriptionCache, SCHEMA_VERSION};
use super::limited::{COLUMNS, LimitedWrite};
use super::open::{OpenTransaction, no_savepoint};
use super::options::SessionOptions;
use super::pragmas::{CONTENT_FOREIGN_KEYS, PragmaAction, Settings, pragma};
use super::temporary::Temporary;
use crate::driver::numbered;
use crate::local::{LocalNode, ReadOptions, STREAM_IDLE, WriteOptions};
use crate::row_stream::RowStream;
use crate::transaction::{Attempts, Transaction, TransactionOptions, TransactionResult};

/// A SQLite-style connection, from [`Node::session`](crate::Node::session).
///
/// It accepts BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE as SQL, and autocommits otherwise.
/// Each transaction is an optimistic [`Transaction`]: it blocks no other writer, and its COMMIT may
/// fail with `Conflict`, after which it must be repeated from BEGIN.
///
/// `last_insert_rowid()`, `changes()`, `total_changes()` and connection PRAGMAs are per session. So
/// are temporary tables, views and indexes: they are in memory, are not replicated, and cannot be
/// read by a write to a replicated table.
///
/// Clones share the session, which runs one statement at a time. Dropping the last rolls back.
///
/// [`Transaction`]: crate::Transaction
#[derive(Clone)]
pub struct Session {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) node: LocalNode,
    pub(super) options: SessionOptions,
    /// One statement at a time.
    state: tokio::sync::Mutex<State>,
    pub(super) counters: Mutex<Counters>,
    callbacks: Mutex<Callbacks>,
    descriptions: Mutex<DescriptionCache>,
    in_transaction: AtomicBool,
    pub(super) has_temporary: AtomicBool,
    /// Cancels the session's reads.
    pub(super) closing: Cancel,
    /// Cancels the latest transaction.
    transaction: Mutex<Cancel>,
}

pub(super) struct State {
    pub(super) open: Option<OpenTransaction>,
    pub(super) settings: Settings,
    pub(super) temporary: Temporary,
    closed: bool,
    /// The last statement was a COMMIT that failed and ended its transaction. SQLite would have
    /// left it open, so libraries send a ROLLBACK next. That must succeed, or its error hides the
    /// first.
    commit_failed: bool,
}

impl Session {
    /// See [`Node::session`](crate::Node::session).
    pub(crate) fn new(node: &LocalNode, options: SessionOptions) -> Result<Session> {
        let in_memory = node.core()?.consensus.database().is_in_memory();
        Ok(Session {
            inner: Arc::new(Inner {
                node: node.clone(),
                options,
                state: tokio::sync::Mutex::new(State {
                    open: None,
                    settings: Settings::new(in_memory),
                    temporary: Temporary::default(),
                    closed: false,
                    commit_failed: false,
                }),
                counters: Mutex::default(),
                callbacks: Mutex::default(),
                descriptions: Mutex::default(),
                in_transaction: AtomicBool::new(false),
                has_temporary: AtomicBool::new(false),
                closing: Cancel::new(),
                transaction: Mutex::default(),
            }),
        })
    }

    /// Runs one statement of any kind.
    ///
    /// # Errors
    /// As [`Node::execute`](crate::Node::execute) and [`Node::query`](crate::Node::query), or in a
    /// transaction as [`Transaction::execute`] and [`Transaction::commit`]. `Sql` (`SQLITE_ERROR`)
    /// with SQLite's message for misuse such as COMMIT without BEGIN. Most errors leave the
    /// transaction open: check [`Session::in_transaction`].
    ///
    /// [`Transaction::execute`]: crate::Transaction::execute
    /// [`Transaction::commit`]: crate::Transaction::commit
    pub async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        let statement = Statement::new(sql, params);
        let mut guard = self.lock().await;
        let result = self.run(&mut guard.state, statement).await;
        guard.state.clear_ended();
        result
    }

    /// Like [`Node::try_query_blocking`](crate::Node::try_query_blocking), outside a transaction.
    /// On `None`, call [`Session::execute`].
    ///
    /// # Errors
    /// As [`Node::query`](crate::Node::query).
    pub fn try_query_blocking(
        &self,
        statement: &Statement,
        cancel: Cancel,
    ) -> Result<Option<TransactionResult>> {
        self.try_query(statement, Cancel::child([&cancel, &self.inner.closing]), true)
    }

    /// As [`Session::try_query_blocking`], within the bounds of
    /// [`Node::try_query_inline`](crate::Node::try_query_inline).
    ///
    /// # Errors
    /// As [`Node::try_query_inline`](crate::Node::try_query_inline).
    pub fn try_query_inline(&self, statement: &Statement) -> Result<Option<TransactionResult>> {
        self.try_query(statement, self.inner.closing.clone(), false)
    }

    fn try_query(
        &self,
        statement: &Statement,
        cancel: Cancel,
        may_block: bool,
    ) -> Result<Option<TransactionResult>> {
        let Ok(state) = self.inner.state.try_lock() else { return Ok(None) };
        let callbacks = self.callbacks();
        if !self.is_stateless_read(&state, &statement.sql)
            || callbacks.has_hooks()
            || self.is_behind()?
        {
            return Ok(None);
        }
        // Unlock first: `cancel` may run a callback on this thread that uses the session.
        drop(state);
        match self.inner.node.try_query(statement, &self.read_options(cancel), may_block) {
            Err(error)
                if callbacks.missing_callback(&error).is_some()
                    || self.needs_lossy_retry(&error) =>
            {
                Ok(None)
            }
            rows => Ok(rows?.map(TransactionResult::of_rows)),
        }
    }

    /// Replaces the [`Callbacks`] for subsequent statements.
    pub fn set_callbacks(&self, callbacks: Callbacks) {
        *self.inner.callbacks.lock() = callbacks;
        *self.inner.descriptions.lock() = DescriptionCache::default();
    }

    pub(super) fn callbacks(&self) -> Callbacks {
        self.inner.callbacks.lock().clone()
    }

    /// Like [`Node::query_stream`](crate::Node::query_stream), outside a transaction. Returns
    /// `None` if the statement needs the session's callbacks or state: call [`Session::execute`].
    ///
    /// Checkpoints and backups wait for the stream instead of ending it. Unless the session has a
    /// timeout, each batch may take as long as the stream may be idle.
    ///
    /// # Errors
    /// As [`Node::query_stream`](crate::Node::query_stream).
    pub fn query_stream<'a>(
        &'a self,
        statement: &'a Statement,
    ) -> impl Future<Output = Result<Option<RowStream>>> + Send {
        boxed(async move {
            let guard = self.lock().await;
            let callbacks = self.callbacks();
            if !self.is_stateless_read(&guard.state, &statement.sql) || callbacks.has_hooks() {
                return Ok(None);
            }
            self.catch_up().await?;
            let read = self.read_options(self.inner.closing.clone());
            match self.inner.node.open_stream(statement.clone(), read, true).await {
                Err(error) if callbacks.missing_callback(&error).is_some() => Ok(None),
                stream => stream.map(Some),
            }
        })
    }

    /// Whether `sql` is a read outside a transaction that depends on no session state.
    fn is_stateless_read(&self, state: &State, sql: &str) -> bool {
        Verb::of(sql) == Verb::Read
            && pragma(sql).is_none()
            && state.open.is_none()
            && !state.closed
            && state.temporary.is_unused_by(sql)
            && self.inner.counters.lock().named_in(sql) == ChangeCounters::default()
    }

    /// Whether to retry a failed read with [`SessionOptions::lossy_text`].
    fn needs_lossy_retry(&self, error: &Error) -> bool {
        self.inner.options.lossy_text && error.code() == "SQL_INVALID_UTF8"
    }

    pub(super) fn read_options(&self, cancel: Cancel) -> ReadOptions {
        ReadOptions {
            consistency: self.inner.options.consistency,
            timeout: self.inner.options.timeout,
            cancel: Some(cancel),
            idle_timeout: Some(self.inner.options.idle_timeout.max(STREAM_IDLE)),
            ..ReadOptions::default()
        }
    }

    /// Runs several writes atomically.
    ///
    /// # Errors
    /// As [`Session::execute`]; the message names the statement that failed, counted from 1.
    pub async fn execute_batch<S: Into<Statement>>(
        &self,
        statements: impl IntoIterator<Item = S>,
    ) -> Result<Vec<TransactionResult>> {
        let statements: Vec<Statement> = statements.into_iter().map(Into::into).collect();
        let mut guard = self.lock().await;
        let callbacks = self.callbacks();
        for statement in statements.iter().take_while(|_| callbacks.has_hooks()) {
            if is_ignored(&callbacks, &statement.sql).await? {
                return Err(forbidden_in_write("what the authorizer ignores"));
            }
        }
        let result = self.write(&mut guard.state, statements).await;
        guard.state.clear_ended();
        result
    }

    /// Whether a transaction is open. Some errors end one, such as that of INSERT OR ROLLBACK.
    pub fn in_transaction(&self) -> bool {
        self.inner.in_transaction.load(Ordering::Acquire)
    }

    /// The rowid of this session's last insert, or 0. Reading it before COMMIT can cause a
    /// conflict: see [`TransactionResult`].
    pub fn last_insert_rowid(&self) -> i64 {
        self.inner.counters.lock().last_insert_rowid()
    }

    /// The rows that the last INSERT, UPDATE or DELETE of this session changed.
    pub fn changes(&self) -> u64 {
        self.inner.counters.lock().changes()
    }

    /// The total number of rows that this session has changed.
    pub fn total_changes(&self) -> u64 {
        self.inner.counters.lock().total_changes()
    }

    /// A log index that covers all that was written and read through this node's handle. Another
    /// session, on any node, that was opened [`after`](SessionOptions::after) it sees at least
    /// that.
    pub fn index(&self) -> u64 {
        self.inner.node.position_upper_bound().max(self.inner.options.after)
    }

    /// Whether this node has yet to apply [`SessionOptions::after`].
    fn is_behind(&self) -> Result<bool> {
        let Inner { node, options, .. } = &*self.inner;
        Ok(node.core()?.consensus.database().applied_index() < options.after)
    }

    /// Returns a statement's parameters and columns without running it.
    ///
    /// # Errors
    /// `Sql` if the statement does not compile.
    pub async fn describe(&self, sql: impl Into<String>) -> Result<StatementInfo> {
        let sql = sql.into();
        let mut guard = self.lock().await;
        guard.state.check()?;
        let (first, tail) = first_statement(&sql);
        if let Some(control) = control(first) {
            return control.map(|_| StatementInfo::without_rows(tail));
        }
        let mut outside_transaction = is_independent_of_transaction(first);
        if let Some(pragma) = pragma(first) {
            // Some PRAGMAs take effect when they are compiled.
            match guard.state.settings.clone().apply(&pragma?, guard.state.open.is_some())? {
                PragmaAction::Rows(rows) => return Ok(StatementInfo::of_rows(&rows, tail)),
                PragmaAction::Write => {
                    let info = StatementInfo::without_rows(tail);
                    return Ok(StatementInfo { read_only: false, ..info });
                }
                PragmaAction::Read => {}
                PragmaAction::ReadLocal => outside_transaction = true,
                PragmaAction::ForeignKeys => {
                    let rows = Rows::new(vec!["foreign_keys".to_string()], Vec::new());
                    return Ok(StatementInfo::of_rows(&rows, tail));
                }
            }
        }
        let moves = LimitedWrite::of(&sql).is_some_and(|limited| limited.moves_parameters());
        let parameters = moves.then(|| numbered(&sql)).flatten().map(|(_, names)| names);
        if guard.state.temporary.is_used_by(&sql) {
            let info = self.describe_temporary(&mut guard.state, sql).await?;
            return Ok(StatementInfo { parameters: parameters.unwrap_or(info.parameters), ..info });
        }
        let sql = self.without_limit(&guard.state, &sql, false).await?.unwrap_or(sql);
        let info = match &guard.state.open {
            Some(open) if open.begun && !outside_transaction => {
                open.transaction.describe(sql, self.callbacks()).await?
            }
            _ => {
                self.catch_up().await?;
                let options = self.read_options(self.inner.closing.clone());
                self.inner.node.describe(sql, self.callbacks(), options).await?
            }
        };
        Ok(StatementInfo { parameters: parameters.unwrap_or(info.parameters), ..info })
    }

    /// Like [`Session::describe`], but reuses earlier results while the schema version is
    /// unchanged. Many query builders prepare every statement again, and describing one costs about
    /// 30 small reads.
    ///
    /// At [`Consistency::Acknowledged`], only a cache miss contacts the leader. A cached result may
    /// predate another node's schema change until this session next reads.
    ///
    /// # Errors
    /// As [`Session::describe`].
    pub async fn describe_cached(&self, sql: &str) -> Result<Arc<StatementInfo>> {
        let private = self.in_transaction() || self.has_temporary() || self.callbacks().has_hooks();
        let mut version = None;
        if !private && DescriptionCache::accepts(sql) {
            let mut options = self.read_options(self.inner.closing.clone());
            let (node, statement) = (&self.inner.node, Statement::from(SCHEMA_VERSION));
            if options.consistency.unwrap_or(node.consistency()) == Consistency::Acknowledged {
                options.consistency = Some(Consistency::Session);
            }
            // This read takes microseconds. A thread switch would cost most of what the cache
            // saves.
            let rows = match node.try_query(&statement, &options, true).transpose() {
                Some(rows) => rows,
                None => node.query_with(statement, options).await,
            };
            version = rows.ok().and_then(|rows| rows.into_values().pop()?.pop());
        }
        let cache = &self.inner.descriptions;
        if let Some(info) = version.as_ref().and_then(|version| cache.lock().get(version, sql)) {
            return Ok(info);
        }
        let info = Arc::new(self.describe(sql).await?);
        if let Some(version) = version {
            cache.lock().insert(version, sql, info.clone());
        }
        Ok(info)
    }

    /// Rewrites `sql` if it is a [`LimitedWrite`]. `by_position`: its parameters are bound by
    /// position.
    async fn without_limit(
        &self,
        state: &State,
        sql: &str,
        by_position: bool,
    ) -> Result<Option<String>> {
        let Some(limited) = LimitedWrite::of(sql) else { return Ok(None) };
        let Some((table, _)) = limited.table() else { return Ok(None) };
        let columns = match &state.open {
            Some(open) if open.begun => open.transaction.query(COLUMNS, [table.into()]).await?,
            _ => self.read(&Statement::new(COLUMNS, [table.into()])).await?,
        };
        if by_position && limited.moves_parameters() {
            return Ok(
                numbered(sql).and_then(|(sql, _)| LimitedWrite::of(&sql)?.rewritten(&columns))
            );
        }
        Ok(limited.rewritten(&columns))
    }

    /// Rolls back any transaction and cancels the running statement, unless that is an autocommit
    /// write. Later calls fail with `Closed`. Idempotent.
    pub async fn close(&self) {
        self.inner.closing.cancel();
        self.inner.transaction.lock().cancel();
        let mut guard = self.lock().await;
        guard.state.closed = true;
        guard.state.temporary = Temporary::default();
        if let Some(open) = guard.state.open.take() {
            open.transaction.rollback().await;
        }
    }

    async fn lock(&self) -> SessionGuard<'_> {
        let mut state = self.inner.state.lock().await;
        let in_transaction = state.open.is_some();
        state.temporary.settle(in_transaction).await;
        SessionGuard { inner: &self.inner, state }
    }

    fn run<'a>(
        &'a self,
        state: &'a mut State,
        statement: Statement,
    ) -> Boxed<'a, Result<TransactionResult>> {
        boxed(async move {
            state.check()?;
            let control = control(&statement.sql);
            let commits = matches!(control, Some(Ok(Control::Commit))) && state.open.is_some();
            let commit_failed = std::mem::replace(&mut state.commit_failed, commits);
            if !matches!(control, Some(Ok(Control::Rollback))) {
                state.check_open()?;
            } else if commit_failed && state.open.is_none() {
                return Ok(TransactionResult::of_rows(Rows::default()));
            }
            if is_ignored(&self.callbacks(), &statement.sql).await? {
                return Ok(TransactionResult::of_rows(Rows::default()));
            }
            if let Some(control) = control {
                self.control_all(state, control?).await?;
                state.commit_failed = false;
                return Ok(TransactionResult::of_rows(Rows::default()));
            }
            let mut outside_transaction = is_independent_of_transaction(&statement.sql);
            let mut writes = Verb::of(&statement.sql) != Verb::Read;
            if let Some(pragma) = pragma(&statement.sql) {
                let pragma = pragma?;
                match state.settings.apply(&pragma, state.open.is_some())? {
                    PragmaAction::Rows(rows) => {
                        let of_content = || self.inner.node.checks_foreign_keys();
                        if let Some(open) = &mut state.open
                            && let Some(on) = pragma.foreign_keys_value()
                            && state.settings.foreign_keys.unwrap_or_else(of_content)
                        {
                            open.foreign_keys_off_ignored = !on;
                        }
                        return Ok(TransactionResult::of_rows(rows));
                    }
                    PragmaAction::Read => {}
                    PragmaAction::ReadLocal if pragma.name == "data_version" => {
                        // SQLite's value is per connection, and reads use any pooled connection.
                        let index = self.inner.node.core()?.consensus.database().applied_index();
                        let index = i64::try_from(index).unwrap_or(i64::MAX);
                        let rows = Rows::new(vec![pragma.name], vec![vec![index.into()]]);
                        return Ok(TransactionResult::of_rows(rows));
                    }
                    PragmaAction::ReadLocal => {
                        let is_new = state.open.as_ref().is_some_and(|open| open.changed_schema);
                        if is_new && pragma.name == "table_list" {
                            return Err(no_list());
                        }
                        outside_transaction = true;
                    }
                    PragmaAction::Write => {
                        if state.settings.get("query_only") != 0
                            && pragma.name != "defer_foreign_keys"
                        {
                            return Err(read_only());
                        }
                        writes = true;
                    }
                    PragmaAction::ForeignKeys => {
                        let rows = self.read(&CONTENT_FOREIGN_KEYS.into()).await?;
                        let rows = Rows::new(vec![pragma.name], rows.into_values());
                        return Ok(TransactionResult::of_rows(rows));
                    }
                }
            }
            if writes
                || (state.open.is_some() && !outside_transaction)
                || state.temporary.is_used_by(&statement.sql)
            {
                return self.write(state, vec![statement]).await?.pop().ok_or_else(no_result);
            }
            self.read(&statement).await.map(TransactionResult::of_rows)
        })
    }

    /// Waits until this node has applied [`SessionOptions::after`].
    pub(super) async fn catch_up(&self) -> Result<()> {
        let Inner { node, options, closing, .. } = &*self.inner;
        if !self.is_behind()? {
            return Ok(());
        }
        // Leave the handle's position alone: a wrong index must delay only this session.
        let deadline = node.deadline(options.timeout);
        closing.unless(node.core()?.replica.wait_applied(options.after, deadline)).await
    }

    async fn read(&self, statement: &Statement) -> Result<Rows> {
        let Inner { node, counters, closing, .. } = &*self.inner;
        self.catch_up().await?;
        let counted = counters.lock().named_in(&statement.sql);
        let read = self.read_options(closing.clone());
        let callbacks = self.callbacks();
        if counted == ChangeCounters::default() && callbacks.is_empty() {
            match node.query_with(statement.clone(), read.clone()).await {
                Err(error) if self.needs_lossy_retry(&error) => {}
                rows => return rows,
            }
        }
        let lossy = self.inner.options.lossy_text;
        node.query_for_session(statement.clone(), counted, callbacks, lossy, read).await
    }

    /// Writes in autocommit mode, or in the open transaction, which also accepts reads.
    fn write<'a>(
        &'a self,
        state: &'a mut State,
        mut statements: Vec<Statement>,
    ) -> Boxed<'a, Result<Vec<TransactionResult>>> {
        boxed(async move {
            state.check()?;
            state.check_open()?;
            state.commit_failed = false;
            let writes = |s: &Statement| Verb::of(&s.sql) != Verb::Read;
            if state.settings.get("query_only") != 0 && statements.iter().any(writes) {
                return Err(read_only());
            }
            if statements.iter().any(|s| state.temporary.is_used_by(&s.sql)) {
                return self.run_temporary(state, statements).await;
            }
            for statement in &mut statements {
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
            let State { open, settings, .. } = state;
            let mut results = match open {
                None => {
                    let asks = |s: &Statement| mentions(&s.sql, "last_insert_rowid");
                    let before = self.before(settings, statements.iter().any(asks));
                    let written = self.autocommit(before, statements, &callbacks).await;
                    let written = written.map_err(failed)?;
                    settings.defer_foreign_keys = false;
                    written
                }
                Some(current) => {
                    self.begin_once(current, settings).await?;
                    current.transaction.set_callbacks(callbacks.clone());
                    let changes_schema = statements.iter().any(|s| Verb::of(&s.sql) == Verb::Other);
                    let results = current.run(statements).await.map_err(failed)?;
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

    /// Sends the session's settings before the transaction's first statement.
    pub(super) async fn begin_once(
        &self,
        open: &mut OpenTransaction,
        settings: &mut Settings,
    ) -> Result<()> {
        if !open.begun {
            for statement in self.before(settings, true) {
                open.transaction.execute(statement.sql, ()).await?;
            }
            settings.defer_foreign_keys = false;
            open.begun = true;
        }
        Ok(())
    }

    async fn autocommit(
        &self,
        before: Vec<Statement>,
        statements: Vec<Statement>,
        callbacks: &Callbacks,
    ) -> Result<Vec<TransactionResult>> {
        if callbacks.has_hooks() {
            return self.autocommit_with_callbacks(&before, &statements, callbacks).await;
        }
        let Inner { node, options, .. } = &*self.inner;
        let options = WriteOptions { timeout: options.timeout, ..WriteOptions::default() };
        // Keep a copy: the statements may call a user-defined function through the schema.
        let kept = (!callbacks.is_empty()).then(|| (before.clone(), statements.clone()));
        let skipped = before.len();
        let all: Vec<_> = before.into_iter().chain(statements).collect();
        match (node.write(all.into(), options).await, kept) {
            (Err(error), Some((before, statements)))
                if callbacks.missing_write_function(&error).is_some() =>
            {
                self.autocommit_with_callbacks(&before, &statements, callbacks).await
            }
            (written, _) => {
                Ok(written?.into_iter().skip(skipped).map(TransactionResult::committed).collect())
            }
        }
    }

    /// Autocommits through a transaction, whose speculative execution invokes the callbacks.
    async fn autocommit_with_callbacks(
        &self,
        before: &[Statement],
        statements: &[Statement],
        callbacks: &Callbacks,
    ) -> Result<Vec<TransactionResult>> {
        let attempt = |transaction: Transaction| async move {
            *self.inner.transaction.lock() = transaction.canceller();
            transaction.execute_batch(before.to_vec()).await?;
            transaction.set_callbacks(callbacks.clone());
            transaction.execute_batch(statements.to_vec()).await
        };
        let consistency = Some(Consistency::Linearizable);
        let options =
            TransactionOptions { consistency, ..self.inner.options.of_transaction(false) };
        Attempts::new(&self.inner.node, options).run(attempt).await
    }

    /// Statements that set up the session's state, including its last rowid if `rowid` is set.
    fn before(&self, settings: &Settings, rowid: bool) -> Vec<Statement> {
        let mut before = Vec::new();
        match settings.foreign_keys {
            // Most tools set this when they connect, although it is already on.
            Some(true) if self.inner.node.checks_foreign_keys() => {}
            Some(true) => before.push(FOREIGN_KEYS_ON.into()),
            Some(false) => before.push(FOREIGN_KEYS_OFF.into()),
            None => {}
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

    pub(super) async fn control(&self, state: &mut State, control: Control) -> Result<()> {
        let inner = &*self.inner;
        let Some(open) = &mut state.open else {
            let (immediate, savepoint) = match control {
                Control::Begin { immediate } => (immediate, None),
                Control::Savepoint(name) => (false, Some(name)),
                Control::Commit => return Err(failed("cannot commit - no transaction is active")),
                Control::Rollback => {
                    return Err(failed("cannot rollback - no transaction is active"));
                }
                Control::RollbackTo(name) | Control::Release(name) => {
                    return Err(no_savepoint(&name));
                }
            };
            let options = inner.options.of_transaction(immediate);
            let busy = u64::try_from(state.settings.get("busy_timeout")).unwrap_or(0);
            let reservation_timeout = Duration::from_millis(busy);
            let transaction =
                Transaction::new(&inner.node, options, inner.options.after, reservation_timeout)?;
            *inner.transaction.lock() = transaction.canceller();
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
                } else if let Some(open) = state.open.take() {
                    open.transaction.commit().await?;
                }
            }
            Control::Commit => {
                if let Some(open) = state.open.take() {
                    open.transaction.commit().await?;
                }
            }
            Control::Rollback => {
                if let Some(open) = state.open.take() {
                    open.transaction.rollback().await;
                }
            }
        }
        Ok(())
    }
}

/// Exclusive access to the session for one call.
struct SessionGuard<'a> {
    inner: &'a Inner,
    state: tokio::sync::MutexGuard<'a, State>,
}

impl Drop for SessionGuard<'_> {
    /// Publishes the session's state, even if the call was cancelled.
    fn drop(&mut self) {
        let is_open = self.state.open.is_some();
        if !is_open {
            self.inner.counters.lock().settle();
        }
        self.inner.in_transaction.store(is_open, Ordering::Release);
        self.inner.has_temporary.store(self.state.temporary.may_exist(), Ordering::Release);
    }
}

impl State {
    /// Clears a failed transaction once its error was returned. After a cancelled call it stays
    /// open until then, so that its remaining statements are not autocommitted.
    fn clear_ended(&mut self) {
        if self.open.as_ref().is_some_and(|open| open.transaction.has_ended()) {
            self.open = None;
        }
    }

    fn check(&self) -> Result<()> {
        if self.closed { Err(session_closed()) } else { Ok(()) }
    }

    /// Fails if the transaction has ended without the caller's knowledge. Even statements that do
    /// not use it must fail, or the caller would apply the rest of it without the start.
    fn check_open(&self) -> Result<()> {
        self.open.as_ref().map_or(Ok(()), |open| open.transaction.check())
    }
}

fn no_result() -> Error {
    Error::new(ErrorKind::Corruption, "MALFORMED_MESSAGE", "a statement without a result")
}

fn no_list() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_PRAGMA",
        "PRAGMA table_list cannot see this transaction's schema changes: read sqlite_schema instead",
    )
}

fn session_closed() -> Error {
    Error::new(ErrorKind::Closed, "CLOSED", "the session is closed: open another one")
}

fn read_only() -> Error {
    const SQLITE_READONLY: i32 = 8;
    Error::new(ErrorKind::Forbidden, "SQLITE_READONLY", "attempt to write a readonly database")
        .with_sqlite_code(SQLITE_READONLY)
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("in_transaction", &self.in_transaction())
            .finish_non_exhaustive()
    }
}
