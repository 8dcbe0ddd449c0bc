//! [`LocalSession`]: a session on a node in this process.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::ExternalId;
use quorumlite_sqlite::callbacks::{Callbacks, forbidden_in_write};
use quorumlite_sqlite::{ChangeCounters, Verb, is_independent_of_transaction};

use super::authorize::is_ignored;
use super::control::{Control, control};
use super::counters::Counters;
use super::description_cache::DescriptionCache;
use super::limited::{COLUMNS, LimitedWrite};
use super::open::{Form, OpenTransaction};
use super::options::SessionOptions;
use super::pragmas::{PRAGMA_PREFIX, PragmaAction, Settings, pragma};
use super::temporary::Temporary;
use crate::local::{LocalNode, ReadOptions};
use crate::row_stream::RowStream;
use crate::sql_text::numbered;
use crate::transaction::TransactionResult;

/// Clones share their state. [`Session`](crate::Session) documents the public calls.
#[derive(Clone)]
pub(crate) struct LocalSession {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) node: LocalNode,
    pub(super) options: SessionOptions,
    /// One statement at a time.
    pub(super) state: tokio::sync::Mutex<State>,
    pub(super) counters: Mutex<Counters>,
    callbacks: Mutex<Callbacks>,
    pub(super) descriptions: Mutex<DescriptionCache>,
    in_transaction: AtomicBool,
    pub(super) has_temporary: AtomicBool,
    /// Cancels the session's reads.
    pub(super) closing: Cancel,
    /// Cancels the latest transaction.
    pub(super) transaction: Mutex<Cancel>,
}

pub(super) struct State {
    pub(super) open: Option<OpenTransaction>,
    pub(super) settings: Settings,
    pub(super) temporary: Temporary,
    closed: bool,
    /// The error of the last statement, if it was a COMMIT that ended its transaction. SQLite would
    /// have left that open, so libraries send a ROLLBACK next, which must succeed, or another
    /// COMMIT, which must not.
    pub(super) failed_commit: Option<Error>,
    /// In a client's session, the request ID for the one command that this call may propose.
    pub(super) request_id: Option<ExternalId>,
    /// A client's autocommit write failed because it has to run as a transaction.
    pub(super) needs_transaction: bool,
}

impl LocalSession {
    /// See [`Node::session`](crate::Node::session).
    pub(crate) fn new(node: &LocalNode, options: SessionOptions) -> Result<LocalSession> {
        let in_memory = node.core()?.consensus.database().is_in_memory();
        let settings = Settings::new(in_memory).with_connection(options.settings);
        Ok(LocalSession::with_state(node, options, settings, Counters::default()))
    }

    /// Continues a session that began under another owner.
    pub(super) fn with_state(
        node: &LocalNode,
        options: SessionOptions,
        settings: Settings,
        counters: Counters,
    ) -> LocalSession {
        LocalSession {
            inner: Arc::new(Inner {
                node: node.clone(),
                options,
                state: tokio::sync::Mutex::new(State {
                    open: None,
                    settings,
                    temporary: Temporary::default(),
                    closed: false,
                    failed_commit: None,
                    request_id: None,
                    needs_transaction: false,
                }),
                counters: Mutex::new(counters),
                callbacks: Mutex::default(),
                descriptions: Mutex::default(),
                in_transaction: AtomicBool::new(false),
                has_temporary: AtomicBool::new(false),
                closing: Cancel::new(),
                transaction: Mutex::default(),
            }),
        }
    }

    pub(crate) async fn execute(
        &self,
        sql: impl Into<String>,
        params: impl Into<Params>,
    ) -> Result<TransactionResult> {
        self.execute_as(Statement::new(sql, params), Form::Batch).await
    }

    pub(super) async fn execute_as(
        &self,
        statement: Statement,
        form: Form,
    ) -> Result<TransactionResult> {
        let mut guard = self.lock().await;
        let result = self.run(&mut guard.state, statement, form).await;
        guard.state.clear_ended();
        result
    }

    pub(crate) fn try_query_blocking(
        &self,
        statement: &Statement,
        cancel: Cancel,
    ) -> Result<Option<TransactionResult>> {
        self.try_query(statement, Cancel::child([&cancel, &self.inner.closing]), true)
    }

    pub(crate) fn try_query_inline(
        &self,
        statement: &Statement,
    ) -> Result<Option<TransactionResult>> {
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
        let settings = state.settings.connection;
        // Unlock first: `cancel` may run a callback on this thread that uses the session.
        drop(state);
        match self.inner.node.try_query(statement, settings, &self.read_options(cancel), may_block)
        {
            Err(error)
                if callbacks.missing_callback(&error).is_some()
                    || self.inner.options.needs_lossy_retry(&error) =>
            {
                Ok(None)
            }
            rows => Ok(rows?.map(TransactionResult::of_rows)),
        }
    }

    pub(crate) fn set_callbacks(&self, callbacks: Callbacks) {
        *self.inner.callbacks.lock() = callbacks;
        *self.inner.descriptions.lock() = DescriptionCache::default();
    }

    pub(super) fn callbacks(&self) -> Callbacks {
        self.inner.callbacks.lock().clone()
    }

    pub(crate) fn query_stream<'a>(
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
            let statement = statement.clone().with_settings(guard.state.settings.connection);
            match self.inner.node.open_stream(statement, read, true).await {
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

    pub(super) fn read_options(&self, cancel: Cancel) -> ReadOptions {
        self.inner.options.of_read(cancel)
    }

    pub(crate) async fn execute_batch<S: Into<Statement>>(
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
        let result = self.write(&mut guard.state, statements, Form::Batch).await;
        guard.state.clear_ended();
        result
    }

    pub(crate) fn in_transaction(&self) -> bool {
        self.inner.in_transaction.load(Ordering::Acquire)
    }

    pub(crate) fn last_insert_rowid(&self) -> i64 {
        self.inner.counters.lock().last_insert_rowid()
    }

    pub(crate) fn changes(&self) -> u64 {
        self.inner.counters.lock().changes()
    }

    pub(crate) fn total_changes(&self) -> u64 {
        self.inner.counters.lock().total_changes()
    }

    pub(crate) fn index(&self) -> u64 {
        self.inner.node.position_upper_bound().max(self.inner.options.after)
    }

    /// Whether this node has yet to apply [`SessionOptions::after`].
    fn is_behind(&self) -> Result<bool> {
        let Inner { node, options, .. } = &*self.inner;
        Ok(node.core()?.consensus.database().applied_index() < options.after)
    }

    /// Rewrites `sql` if it is a [`LimitedWrite`]. `by_position`: its parameters are bound by
    /// position.
    pub(super) async fn without_limit(
        &self,
        state: &State,
        sql: &str,
        by_position: bool,
    ) -> Result<Option<String>> {
        let Some(limited) = LimitedWrite::of(sql) else { return Ok(None) };
        let Some((table, _)) = limited.table() else { return Ok(None) };
        let columns = match &state.open {
            Some(open) if open.begun => open.transaction.query(COLUMNS, [table.into()]).await?,
            _ => {
                let query = Statement::new(COLUMNS, [table.into()]);
                boxed(self.read(&query.with_settings(state.settings.connection))).await?
            }
        };
        if by_position && limited.moves_parameters() {
            return Ok(
                numbered(sql).and_then(|(sql, _)| LimitedWrite::of(&sql)?.rewritten(&columns))
            );
        }
        Ok(limited.rewritten(&columns))
    }

    pub(crate) async fn close(&self) {
        self.inner.closing.cancel();
        self.inner.transaction.lock().cancel();
        let mut guard = self.lock().await;
        guard.state.closed = true;
        guard.state.temporary = Temporary::default();
        if let Some(open) = guard.state.open.take() {
            open.transaction.rollback().await;
        }
    }

    pub(super) async fn lock(&self) -> SessionGuard<'_> {
        let mut state = self.inner.state.lock().await;
        let in_transaction = state.open.is_some();
        state.temporary.settle(in_transaction).await;
        SessionGuard { inner: &self.inner, state }
    }

    /// Each statement copies this future, so its large branches are boxed.
    fn run<'a>(
        &'a self,
        state: &'a mut State,
        statement: Statement,
        form: Form,
    ) -> Boxed<'a, Result<TransactionResult>> {
        boxed(async move {
            state.check()?;
            let control = control(&statement.sql);
            match (&control, state.failed_commit.take()) {
                (Some(Ok(Control::Rollback)), Some(_)) => {
                    return Ok(TransactionResult::of_rows(Rows::default()));
                }
                (Some(Ok(Control::Commit)), Some(error)) => {
                    return Err(state.failed_commit.insert(error).clone());
                }
                (Some(Ok(Control::Commit | Control::Rollback)), None) => {}
                _ => state.check_open()?,
            }
            if is_ignored(&self.callbacks(), &statement.sql).await? {
                return Ok(TransactionResult::of_rows(Rows::default()));
            }
            if let Some(control) = control {
                boxed(self.control_all(state, control?)).await?;
                return Ok(TransactionResult::of_rows(Rows::default()));
            }
            let mut outside_transaction = is_independent_of_transaction(&statement.sql);
            let mut writes = Verb::of(&statement.sql) != Verb::Read;
            if let Some(pragma) = pragma(&statement.sql) {
                let pragma = pragma?;
                match state.settings.apply(&pragma, state.open.is_some())? {
                    PragmaAction::Rows(rows) => {
                        if let Some(open) = &mut state.open
                            && state.settings.foreign_keys() != Some(false)
                        {
                            open.foreign_keys_off_ignored |=
                                pragma.foreign_keys_value() == Some(false);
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
                        if let Some(open) = state
                            .open
                            .as_ref()
                            .filter(|_| ["user_version", "application_id"].contains(&&*pragma.name))
                        {
                            open.transaction.prepare_to_write().await?;
                        }
                        writes = true;
                    }
                    PragmaAction::DatabaseDefault => {
                        let query = format!("PRAGMA {PRAGMA_PREFIX}{}", pragma.name);
                        let rows = boxed(self.read(&query.into())).await?;
                        let rows = Rows::new(vec![pragma.name], rows.into_values());
                        return Ok(TransactionResult::of_rows(rows));
                    }
                }
            }
            if writes
                || (state.open.is_some() && !outside_transaction)
                || state.temporary.is_used_by(&statement.sql)
            {
                return self.write(state, vec![statement], form).await?.pop().ok_or_else(no_result);
            }
            let statement = statement.with_settings(state.settings.connection);
            match (boxed(self.read(&statement)).await, form) {
                (Err(error), Form::Streaming) if error.code() == "BUSY_RESULT_TOO_LARGE" => {
                    let settings = self.replicated(&state.settings);
                    boxed(self.read_large(Statement { settings, ..statement })).await
                }
                (rows, _) => rows.map(TransactionResult::of_rows),
            }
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

    pub(super) async fn read(&self, statement: &Statement) -> Result<Rows> {
        let Inner { node, counters, closing, .. } = &*self.inner;
        self.catch_up().await?;
        let counted = counters.lock().named_in(&statement.sql);
        let read = self.read_options(closing.clone());
        let callbacks = self.callbacks();
        if counted == ChangeCounters::default() && callbacks.is_empty() {
            match node.query_with(statement.clone(), read.clone()).await {
                Err(error) if self.inner.options.needs_lossy_retry(&error) => {}
                rows => return rows,
            }
        }
        let lossy = self.inner.options.lossy_text;
        node.query_for_session(statement.clone(), counted, callbacks, lossy, read).await
    }
}

/// Exclusive access to the session for one call.
pub(super) struct SessionGuard<'a> {
    inner: &'a Inner,
    pub(super) state: tokio::sync::MutexGuard<'a, State>,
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
    pub(super) fn clear_ended(&mut self) {
        if self.open.as_ref().is_some_and(|open| open.transaction.has_ended()) {
            self.open = None;
        }
    }

    pub(super) fn check(&self) -> Result<()> {
        if self.closed { Err(session_closed()) } else { Ok(()) }
    }

    /// Fails if the transaction has ended without the caller's knowledge. Even statements that do
    /// not use it must fail, or the caller would apply the rest of it without the start.
    pub(super) fn check_open(&self) -> Result<()> {
        self.open.as_ref().map_or(Ok(()), |open| open.transaction.check())
    }
}

pub(super) fn no_result() -> Error {
    Error::new(ErrorKind::Corruption, "MALFORMED_MESSAGE", "the statement returned no result")
}

fn no_list() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_PRAGMA",
        "PRAGMA table_list cannot see this transaction's schema changes: read sqlite_schema instead",
    )
}

pub(super) fn session_closed() -> Error {
    Error::new(ErrorKind::Closed, "CLOSED", "the session is closed: open another one")
}

pub(super) fn read_only() -> Error {
    const SQLITE_READONLY: i32 = 8;
    Error::new(ErrorKind::Forbidden, "SQLITE_READONLY", "attempt to write a readonly database")
        .with_sqlite_code(SQLITE_READONLY)
}
