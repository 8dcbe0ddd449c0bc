//! [`SpeculativeExecutor`]: a connection that runs one speculative transaction at a time.

use std::ffi::CStr;
use std::path::Path;
use std::sync::Arc;

use quorumlite_base::error::{Error, Result};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::Statement;
use rusqlite::{CachedStatement, Connection, ffi};

use crate::exec::cursor::StatementOutcome;
use crate::exec::directives::directive;
use crate::exec::execute::{
    RELEASE_SAVEPOINT, ROLLBACK_TO_SAVEPOINT, SAVEPOINT, run_in_transaction,
};
use crate::exec::feed_pragmas::FeedPragma;
use crate::exec::packed::Repeats;
use crate::exec::program::Program;
use crate::exec::recorded_calls::RecordedCalls;
use crate::exec::stale_caches::StaleCaches;
use crate::exec::with_callbacks::CallbackEffect;
use crate::exec::{compile, connection, execute, foreign_keys};
use crate::feature_versions::FeatureVersions;
use crate::feeds::hook::Hook;
use crate::feeds::operations::acknowledge;
use crate::feeds::store::has_feeds;
use crate::policy::authorizer::UserStatement;
use crate::policy::request::Role;
use crate::policy::table_access::TableRecorder;
use crate::policy::{analyze, catalog, fts_state, refusals, schema};
use crate::runtime::budget::{Budget, STEPS_PER_PAGE};
use crate::runtime::callbacks::Callbacks;
use crate::runtime::command_context::CommandContext;
use crate::runtime::context::{CallbackScope, Purpose, Tables, scoped};
use crate::runtime::error::{Failure, is_corruption};
use crate::runtime::limits::{CACHED_SQL, COMMAND_RESULT_LIMIT, MAX_INLINE_BYTES, RESULT_LIMIT};
use crate::runtime::{command_context, error, internal, memory, stack};
use crate::speculative::recording;
use crate::speculative::spool::SpoolWriter;
use crate::sql::{Verb, begins_with, first_keyword, is_dml, is_query, only_statement, trim};
use crate::state::active_settings::ActiveSettings;
use crate::state::meta::load_feature_version;
use crate::state::settings;
use crate::state::settings::{Request, Switches};
use crate::vfs::memory::vfs::vfs_of;
use crate::vfs::overlay;
use crate::vfs::wal_index::WalState;

/// The number of texts whose tables are cached; small enough that all stay in the statement cache.
const MAX_CACHED_TEXTS: usize = 128;
/// A write that has changed more rows is not brief, whatever its program.
const MAX_BRIEF_ROWS: u64 = 100;
/// Rolls back the current statement.
const UNDO: &str = "ROLLBACK TO quorumlite_statement";

/// A long-running statement that keeps writing pages gets up to this many more command budgets.
const RESERVE_BUDGETS: u64 = 4;

/// How to run a statement.
#[derive(Default)]
pub struct RunOptions {
    /// A statement that writes is refused.
    pub only_reads: bool,
    /// Receives a query's rows if there are many, so that its result has no size limit.
    pub spool: Option<SpoolWriter>,
    /// The step budget grows with the database.
    pub long_running: bool,
    /// Further parameter sets. They cannot be combined with callbacks.
    pub repeats: Repeats,
    pub callbacks: Callbacks,
    /// The function results of an earlier run of the statement.
    pub earlier_calls: Option<Arc<RecordedCalls>>,
}

/// The result of a statement.
#[derive(Debug)]
pub struct SpeculativeOutcome {
    /// An error here is the same on every replica in this state, and the statement has no effect.
    pub outcome: Result<StatementOutcome>,
    /// Whether the statement may write. If only reads were allowed, it did not run.
    pub writes: bool,
    /// The tables that it reads and writes.
    pub tables: Arc<Tables>,
    /// It is a SELECT or VALUES statement, and so has no effect on later ones.
    pub is_query: bool,
    /// The budget steps that it used.
    pub steps: u64,
    /// The transaction has now used more steps or returned more rows than an optimistic commit may.
    pub needs_lock: bool,
    pub callback_effect: CallbackEffect,
    /// The function results that replicas need.
    pub answers: Option<Arc<RecordedCalls>>,
}

impl SpeculativeOutcome {
    /// The outcome of a statement that did not reach SQLite.
    fn not_run(outcome: Result<StatementOutcome>, writes: bool) -> SpeculativeOutcome {
        SpeculativeOutcome {
            outcome,
            writes,
            tables: Arc::default(),
            is_query: false,
            steps: 0,
            needs_lock: false,
            callback_effect: CallbackEffect::None,
            answers: None,
        }
    }
}

/// Facts about a statement that SQLite reports only during compilation.
struct Compiled {
    tables: Arc<Tables>,
    /// Determined on the second use.
    is_brief: Option<bool>,
}

pub(crate) struct SpeculativeExecutor {
    conn: Connection,
    /// Records nothing, but makes statements cost as many steps as during apply.
    hook: Hook,
    /// The VFS for temporary files.
    vfs: &'static CStr,
    should_stop: Box<dyn Fn() -> bool + Send>,
    /// The statements compiled with this schema, by text.
    compiled_texts: foldhash::HashMap<String, Compiled>,
    /// The schema version, statistics counter and switches that the caches reflect. `None` if they
    /// may hold rolled-back state.
    schema: Option<(i64, u64, Switches)>,
    /// The WAL state at which `schema` was checked.
    state: Option<WalState>,
    /// A command's step budget and the number of pages in that state.
    budget: u64,
    pages: u64,
    feature_version: u32,
    stale_caches: StaleCaches,
    /// The transaction deferred foreign keys, which compiled statements have built in.
    deferred_foreign_keys: bool,
    /// There may be virtual tables.
    virtual_tables: bool,
    /// The steps that the transaction has used.
    used_steps: u64,
    /// The transaction has only read and written rows.
    is_plain: bool,
}

impl SpeculativeExecutor {
    /// Opens the database at `path` on the snapshot of `reader`. `should_stop` interrupts statements.
    pub(crate) fn open(
        path: &Path,
        reader: &Connection,
        should_stop: impl Fn() -> bool + Clone + Send + 'static,
    ) -> Result<SpeculativeExecutor> {
        let prepare = |conn: &mut Connection| overlay::index_of(conn)?.copy(reader).map(drop);
        let conn = connection::open_speculative(path, prepare, should_stop.clone())?;
        Ok(SpeculativeExecutor {
            conn,
            hook: Hook::default(),
            vfs: vfs_of(path)?,
            should_stop: Box::new(should_stop),
            compiled_texts: Default::default(),
            schema: None,
            state: None,
            stale_caches: StaleCaches::default(),
            deferred_foreign_keys: false,
            virtual_tables: true,
            budget: 0,
            pages: 0,
            feature_version: 0,
            used_steps: 0,
            is_plain: true,
        })
    }

    /// Begins a transaction on the snapshot of `reader`, and returns its WAL state, which may be
    /// slightly newer. `statistics` is the change counter, read before the snapshot.
    ///
    /// # Errors
    /// A local failure, after which the connection is unusable.
    pub(crate) fn begin(&mut self, reader: &Connection, statistics: u64) -> Result<WalState> {
        let state = overlay::index_of(&mut self.conn)?.copy(reader)?;
        internal::run(&self.conn, "BEGIN IMMEDIATE")?;
        match (self.schema, &self.state) {
            (Some((_, known, switches)), Some(before))
                if known == statistics && before.is_same(&state) =>
            {
                switches.apply_to_compiler(&self.conn)?
            }
            _ => {
                self.refresh_schema(statistics)?;
                if self.hook.set(&self.conn, has_feeds(&self.conn)?) {
                    self.compiled_texts.clear();
                }
                if self.feature_version < FeatureVersions::default().newest {
                    self.feature_version = load_feature_version(&self.conn)?;
                }
                self.budget = settings::write_steps(&self.conn)?;
                let count =
                    |s: &mut CachedStatement<'_>| s.query_row([], |row| row.get::<_, u32>(0));
                self.pages = internal::with(&self.conn, "PRAGMA page_count", count)?.into();
                self.state = Some(state);
            }
        }
        self.stale_caches = StaleCaches::default();
        if std::mem::take(&mut self.deferred_foreign_keys) {
            self.conn.flush_prepared_statement_cache();
            self.compiled_texts.clear();
        }
        (self.used_steps, self.is_plain) = (0, true);
        ActiveSettings::of(&self.conn)?.set_command_foreign_keys(None);
        execute::reset_connection_state(&self.conn, true).map(|()| state)
    }

    /// Refreshes the caches for the new snapshot.
    fn refresh_schema(&mut self, statistics: u64) -> Result<()> {
        let version = internal::with(&self.conn, "PRAGMA schema_version", |s| {
            s.query_row([], |row| row.get(0))
        })?;
        if self.schema.is_none_or(|(known, ..)| known != version) {
            // SQLite compares only versions, and that of a schema rolled back here may now belong
            // to a different one.
            internal::batch(&self.conn, "PRAGMA writable_schema = RESET")?;
        }
        let switches = settings::switches(&self.conn)?;
        switches.apply_to_compiler(&self.conn)?;
        let schema = Some((version, statistics, switches));
        if std::mem::replace(&mut self.schema, schema) != schema {
            // New statistics do not change the schema version.
            analyze::reload(&self.conn)?;
            self.compiled_texts.clear();
            self.virtual_tables = schema::has_virtual_tables(&self.conn)?;
        }
        Ok(())
    }

    /// Rolls back the transaction.
    ///
    /// # Errors
    /// As [`SpeculativeExecutor::begin`].
    pub(crate) fn roll_back(&mut self) -> Result<()> {
        if !self.conn.is_autocommit() {
            internal::run(&self.conn, "ROLLBACK")?;
        }
        Ok(())
    }

    /// The number of pages written to a temporary file. Unless it is 0, the connection must be closed
    /// after this transaction.
    pub(crate) fn spilled_pages(&self) -> u64 {
        let pages = internal::status(&self.conn, ffi::SQLITE_DBSTATUS_CACHE_SPILL);
        pages.map_or(1, |pages| pages.cast_unsigned().into())
    }

    /// Begins another transaction on top of this one's changes. Returns false if this one did more
    /// than change a moderate number of rows.
    pub(crate) fn begin_next(&mut self) -> Result<bool> {
        if !self.is_plain || self.schema.is_none() || self.spilled_pages() > 0 {
            return Ok(false);
        }
        while self.stale_caches.depth() > 0 {
            self.release_savepoint()?;
        }
        self.used_steps = 0;
        foreign_keys::reset_deferred_violations(&self.conn)?;
        ActiveSettings::of(&self.conn)?.set_command_foreign_keys(None);
        execute::reset_connection_state(&self.conn, true).map(|()| true)
    }

    /// Starts a statement's budget. Half of a command's leaves replicas a margin.
    fn begin_budget(&self, long_running: bool) -> Budget {
        if !long_running {
            return Budget::begin(self.budget / 2, true);
        }
        let for_pages = (self.pages + self.spilled_pages()) * STEPS_PER_PAGE;
        let budget = Budget::begin(self.budget + for_pages, true);
        memory::allow_long_row_lists(true);
        budget.with_reserve(self.budget * RESERVE_BUDGETS)
    }

    /// Runs a statement.
    ///
    /// # Errors
    /// Any error ends the transaction and makes the connection unusable. [`Failure::Node`] means a
    /// local failure or an interrupt.
    pub(crate) fn run(
        &mut self,
        statement: &Statement,
        options: &RunOptions,
        context: CommandContext,
    ) -> Result<SpeculativeOutcome, Failure> {
        if let Some(directive) = directive(statement).filter(|d| d.keeps_programs()) {
            directive.apply(&self.conn).map_err(Failure::Node)?;
            return Ok(SpeculativeOutcome::not_run(Ok(StatementOutcome::default()), false));
        }
        if let Some(FeedPragma::Acknowledge(acknowledgement)) = FeedPragma::parse(statement) {
            let done = match options.only_reads {
                true => Err(refusals::write_in_query()),
                false => acknowledge(&self.conn, acknowledgement, true).map_err(Failure::Node)?,
            };
            return Ok(SpeculativeOutcome::not_run(
                done.map(|()| StatementOutcome::default()),
                true,
            ));
        }
        let (sql, callbacks) = (&statement.sql, &options.callbacks);
        self.is_plain &= is_dml(sql);
        self.configure(statement.settings)?;
        let clears_caches = self.stale_caches.is_due(statement);
        if clears_caches {
            self.compiled_texts.clear();
        }
        let is_brief = self.is_brief(statement) && !callbacks.has_hooks();
        let is_compiled = is_brief
            || sql.len() <= CACHED_SQL
                && self.compiled_texts.contains_key(sql)
                && callbacks.is_empty();
        let run = || self.run_on_this_stack(statement, options, clears_caches, is_brief, context);
        // Compilation needs more stack than an arbitrary thread may have.
        if is_compiled {
            stack::with_stack(run)
        } else {
            stack::with_deep_stack(run).map_err(error::failure)?
        }
    }

    /// Configures the connection for a statement.
    pub(crate) fn configure(&mut self, settings: ConnectionSettings) -> Result<(), Failure> {
        if ActiveSettings::matches(&self.conn, settings) {
            return Ok(());
        }
        self.compiled_texts.clear();
        stack::with_deep_stack(|| execute::configure(&self.conn, settings))
            .map_err(error::failure)?
    }

    /// Whether `statement` is known to finish quickly. Savepoints have no text.
    pub(crate) fn is_brief(&self, statement: &Statement) -> bool {
        let is_known = || {
            self.compiled_texts
                .get(&statement.sql)
                .is_some_and(|known| known.is_brief == Some(true))
                && ActiveSettings::matches(&self.conn, statement.settings)
                || statement.sql.is_empty()
                || directive(statement).is_some_and(|d| d.keeps_programs())
        };
        self.schema.is_some() && is_known() && statement.size() <= MAX_INLINE_BYTES
    }

    fn run_on_this_stack(
        &mut self,
        statement: &Statement,
        options: &RunOptions,
        clears_caches: bool,
        is_brief: bool,
        context: CommandContext,
    ) -> Result<SpeculativeOutcome, Failure> {
        let RunOptions { only_reads, ref callbacks, ref repeats, .. } = *options;
        let _context = command_context::enter(context);
        let _version = scoped(|c| &c.feature_version, self.feature_version);
        let _budget = self.begin_budget(options.long_running);
        let steps_before = Budget::left();
        if clears_caches {
            compile::clear_caches(&self.conn)?;
        }
        let recorder = TableRecorder::begin();
        let is_query = is_query(&statement.sql);
        // A brief statement is known to compile.
        let writes = !is_query
            && (is_brief && Verb::of(&statement.sql) == Verb::Change
                || writes(&self.conn, statement));
        if writes && only_reads {
            return Ok(SpeculativeOutcome::not_run(Err(refusals::write_in_query()), writes));
        }
        let may_leave_changes = !is_query || self.virtual_tables;
        if may_leave_changes {
            internal::run(&self.conn, "SAVEPOINT quorumlite_statement").map_err(Failure::Node)?;
        }
        let purpose = if is_query { Purpose::SpeculativeQuery } else { Purpose::SpeculativeWrite };
        let (conn, virtual_tables, mut answers) = (&self.conn, self.virtual_tables, None);
        // Functions and collations are defined only after an attempt has failed without them.
        let mut may_call_back = callbacks.has_hooks();
        let run = || match () {
            () if is_query => {
                execute::in_transaction(conn, virtual_tables, || {
                    let Some(spool) = &options.spool else {
                        return execute::run(conn, statement, RESULT_LIMIT);
                    };
                    // The application answers callbacks only while it waits for the statement.
                    if std::mem::replace(&mut may_call_back, true) {
                        spool.never_pause();
                    }
                    spool.query(conn, statement, self.vfs, &*self.should_stop)
                })
            }
            () if only_reads => run_in_transaction(conn, statement, virtual_tables),
            () if !repeats.is_empty() => {
                execute::run_repeated(conn, statement, repeats, virtual_tables)
            }
            () => {
                let earlier = options.earlier_calls.as_deref();
                recording::run(
                    conn,
                    statement,
                    virtual_tables,
                    callbacks,
                    UNDO,
                    earlier,
                    &mut answers,
                )
            }
        };
        let (outcome, callback_effect) = CallbackScope::run(conn, callbacks, purpose, run);
        // The earlier check could not compile the statement without its functions.
        let writes = writes || answers.is_some();
        let steps = steps_before - Budget::left();
        self.used_steps += steps;
        let needs_lock = self.used_steps > self.budget / 2
            || outcome.as_ref().is_ok_and(|outcome| outcome.result_bytes > COMMAND_RESULT_LIMIT);
        let outcome = match outcome {
            Ok(outcome) => Ok(outcome),
            Err(Failure::Node(error)) if is_corruption(&error) => {
                return Err(Failure::Node(damaged_index(error)));
            }
            Err(Failure::Node(error)) => return Err(Failure::Node(error)),
            // The statement rolled back the transaction, or came so near a limit that only apply
            // can decide.
            Err(Failure::Statement(error))
                if self.conn.is_autocommit() || Budget::was_near_limit() =>
            {
                return Err(Failure::Statement(error));
            }
            Err(Failure::Statement(error)) if !may_leave_changes => Err(error),
            Err(Failure::Statement(error)) => {
                compile::roll_back_to(&self.conn, UNDO).map_err(Failure::Node)?;
                Err(error)
            }
        };
        if may_leave_changes {
            internal::run(&self.conn, "RELEASE quorumlite_statement").map_err(Failure::Node)?;
        }
        let changes = self.conn.changes();
        let tables = self.tables(&statement.sql, recorder.end());
        self.restore_changes(changes).map_err(Failure::Node)?;
        if callback_effect == CallbackEffect::Masked {
            compile::clear_caches(&self.conn)?;
        }
        if callback_effect != CallbackEffect::None || callbacks.has_hooks() || answers.is_some() {
            self.compiled_texts.clear();
        }
        if defers_foreign_keys(statement) {
            self.deferred_foreign_keys = true;
            self.compiled_texts.clear();
        }
        if analyze::changes(statement) {
            self.compiled_texts.clear();
            // The statement may have created the first virtual table.
            self.virtual_tables = true;
            self.schema = None;
        }
        if fts_state::may_set_options(&statement.sql) {
            self.schema = None;
        }
        self.stale_caches.ran(statement, outcome.is_err());
        Ok(SpeculativeOutcome {
            outcome,
            writes,
            tables,
            is_query,
            steps,
            needs_lock,
            callback_effect,
            answers,
        })
    }

    /// The connection, for compiling statements.
    pub(crate) fn connection(&self) -> &Connection {
        &self.conn
    }

    /// Opens a savepoint.
    pub(crate) fn savepoint(&mut self) -> Result<()> {
        self.stale_caches.savepoint();
        internal::run(&self.conn, SAVEPOINT)
    }

    /// Rolls back to the last savepoint and releases it.
    pub(crate) fn rollback_to_savepoint(&mut self) -> Result<(), Failure> {
        compile::roll_back_to(&self.conn, ROLLBACK_TO_SAVEPOINT).map_err(Failure::Node)?;
        self.stale_caches.roll_back();
        internal::run(&self.conn, RELEASE_SAVEPOINT).map_err(Failure::Node)
    }

    /// Releases the last savepoint.
    pub(crate) fn release_savepoint(&mut self) -> Result<()> {
        self.stale_caches.release();
        internal::run(&self.conn, RELEASE_SAVEPOINT)
    }

    /// Restores `changes()` after EXPLAIN has reset it. SQLite has no setter, so this writes a row
    /// that many times; it is rolled back with the transaction.
    fn restore_changes(&self, changes: u64) -> Result<()> {
        const COUNT: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?) \
                             REPLACE INTO _quorumlite_meta SELECT 'changes', i FROM n";
        if self.conn.changes() == changes {
            return Ok(());
        }
        internal::with(&self.conn, COUNT, |count| count.execute([changes.cast_signed()])).map(drop)
    }

    fn tables(&mut self, sql: &str, compiled: Option<Tables>) -> Arc<Tables> {
        if let Some(tables) = compiled {
            if self.compiled_texts.len() >= MAX_CACHED_TEXTS {
                self.compiled_texts.clear();
            }
            let tables = Arc::new(tables);
            self.compiled_texts
                .insert(sql.to_string(), Compiled { tables: tables.clone(), is_brief: None });
            return tables;
        }
        let Some(known) = self.compiled_texts.get_mut(sql) else { return Arc::default() };
        let is_brief = || {
            sql.len() <= MAX_INLINE_BYTES
                && (self.conn.changes() <= MAX_BRIEF_ROWS || is_query(sql))
                && Program::of(&self.conn, sql).is_some_and(|program| program.is_brief)
        };
        known.is_brief.get_or_insert_with(is_brief);
        known.tables.clone()
    }
}

/// Whether `statement` changes the foreign key checks of statements compiled after it.
fn defers_foreign_keys(statement: &Statement) -> bool {
    begins_with(&statement.sql, &["PRAGMA"])
        && statement.sql.to_ascii_lowercase().contains("defer_foreign_keys")
}

/// Whether a statement may write. False if it does not compile.
fn writes(conn: &Connection, statement: &Statement) -> bool {
    if let Some(Ok(Request::Set(..) | Request::Storage(..))) = settings::request(statement) {
        return true;
    }
    let Ok(sql) = only_statement(trim(&statement.sql)) else { return false };
    // ANALYZE needs special settings to compile.
    if begins_with(sql, &["ANALYZE"]) {
        return true;
    }
    // Compile the same text that will run.
    let sql = &*catalog::rewrite_in_transaction(sql);
    let user = UserStatement::begin(first_keyword(sql));
    let Ok(prepared) = compile::compile(conn, sql, Role::Writer, &user) else { return false };
    let writes = !prepared.readonly();
    // These must be compiled again when they run, so that the authorizer collects its observations.
    if begins_with(sql, &["CREATE", "PRAGMA"]) {
        prepared.discard();
    }
    writes
}

/// Unlike a plain write, a transaction cannot rebuild indexes: SQLite accepts no more writes until
/// it ends.
fn damaged_index(error: Error) -> Error {
    let advice = "SQLite reports an index that does not match its table: rebuild it with \
     execute(\"REINDEX\"), then run the transaction again, or send the statement with execute()";
    let message = format!("{}: {advice}", error.message());
    error.with_message(message)
}
