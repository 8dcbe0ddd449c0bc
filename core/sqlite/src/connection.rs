//! [`Connection`]: one connection of the bundled SQLite to a replicated database.

use std::collections::BTreeMap;
use std::ffi::c_int;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashlink::LruCache;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::host::fork;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_base::value::Value;
use quorumlite_pages::{MAIN, names};
use quorumlite_vfs::{Mount, Native, Options, TemporaryFiles, capture_error};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{OpenFlags, ffi};

use crate::authorizer::{Access, Origin, Scope, trusts_cached_schema};
use crate::bind::bind;
use crate::error::{convert, too_much_memory, write_in_query};
use crate::guards::allow_list::Unlisted;
use crate::guards::{stored_like, vector_tables};
use crate::hooks::Hooks;
use crate::prepared::Prepared;
use crate::sql::{Pragma, Verb, only_statement};
use crate::{functions, memory, settings, stack};

/// The default limit on the memory of a result, in bytes.
pub const MAX_RESULT_BYTES: usize = 64 << 20;
/// The limit on a value or a row in SQL from the network, in bytes.
const MAX_UNTRUSTED_BYTES: i32 = 16 << 20;
/// The limit on a pattern of LIKE or GLOB, in bytes. It bounds the stack that matching needs.
const MAX_PATTERN_BYTES: i32 = 10_000;
pub(crate) const SYSTEM_VFS: &str = if cfg!(windows) { "win32" } else { "unix" };
const CACHED_STATEMENTS: usize = 256;
/// Longer SQL is not cached.
const MAX_CACHED_BYTES: usize = 16 << 10;
/// The most rows and bytes that one [fetch](Connection::fetch) returns, unless a single row is larger.
const BATCH: (usize, usize) = (1000, 1 << 20);

/// The bounds of one call.
#[derive(Clone)]
pub struct Limits {
    pub deadline: Instant,
    /// How long to wait for the write lock, unless the session has set `PRAGMA busy_timeout`.
    pub lock_deadline: Instant,
    pub cancel: Cancel,
    /// The limit on the memory of the result, in bytes.
    pub max_bytes: usize,
    /// Replaces text that is not UTF-8, instead of failing.
    pub is_lossy: bool,
}

/// The result of one statement.
#[derive(Debug, Default)]
pub struct Outcome {
    pub rows: Rows,
    /// The memory of `rows`, in bytes.
    pub bytes: usize,
    /// `sqlite3_changes()` for INSERT, UPDATE and DELETE, and otherwise 0.
    pub rows_affected: u64,
    /// What `sqlite3_total_changes()` counts in addition.
    pub indirect_changes: u64,
    /// The rowid of the last row that the statement has inserted, or 0.
    pub last_insert_rowid: i64,
}

/// Identifies a query that is open on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor(u64);

/// All methods may block, but dropping does not. The fields are dropped in this order.
pub struct Connection {
    /// Each with the policy under which it was compiled.
    statements: LruCache<String, (Prepared, (Scope, Origin)), FixedState>,
    cursors: BTreeMap<Cursor, Prepared>,
    cursor_count: u64,
    /// `None` for a plain file.
    native: Option<Native>,
    pub(crate) sqlite: rusqlite::Connection,
    pub(crate) hooks: Box<Hooks>,
    settings: ConnectionSettings,
    database: String,
    /// The data directory; `None` for a plain file.
    temporary_folder: Option<Arc<Path>>,
}

// SAFETY: the statements and the hooks belong to the connection, and move with it.
unsafe impl Send for Connection {}

/// Prepares the bundled SQLite. It must precede any other use of that in the process.
///
/// # Errors
/// SQLite has refused the VFS.
pub fn initialize() -> Result<()> {
    static RESULT: OnceLock<Result<()>> = OnceLock::new();
    let first = || {
        if !memory::install() {
            tracing::warn!(
                "statements have no memory limit, because this process has used SQLite before Quorumlite: open the node first"
            );
        }
        quorumlite_vfs::register_bundled(false).inspect(|()| crate::fork::install())
    };
    fork::once(&RESULT, first).clone()
}

impl Limits {
    pub fn new(deadline: Instant, cancel: &Cancel) -> Limits {
        Limits {
            deadline,
            lock_deadline: deadline,
            cancel: cancel.clone(),
            max_bytes: MAX_RESULT_BYTES,
            is_lossy: false,
        }
    }

    /// For a statement of our own that must not be interrupted.
    pub fn none() -> Limits {
        Limits::new(env::now() + env::FOREVER, &Cancel::new())
    }
}

impl Connection {
    /// Opens `database` for the [`Scope::Session`] of the application. Only the main one is created.
    ///
    /// # Errors
    /// `Unavailable` if the node or the file cannot be reached.
    pub fn open(mount: &Arc<Mount>, database: &str, options: Options) -> Result<Connection> {
        Connection::open_with(mount, database, options, database == MAIN)
    }

    /// As [`Connection::open`]. If it `may_create` the database, its first commit does that.
    pub fn open_with(
        mount: &Arc<Mount>,
        database: &str,
        options: Options,
        may_create: bool,
    ) -> Result<Connection> {
        initialize()?;
        mount.is_open().then_some(()).ok_or_else(Error::closed)?;
        let mut flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        flags.set(OpenFlags::SQLITE_OPEN_CREATE, may_create);
        let path = mount.path(database);
        if may_create && database != MAIN && mount.places().has_place(database) {
            // Opening reports a failure.
            _ = path.parent().map(std::fs::create_dir_all);
        }
        let (opened, cause) = capture_error(|| {
            rusqlite::Connection::open_with_flags_and_vfs(&path, flags, quorumlite_vfs::NAME)
        });
        let sqlite = opened.map_err(|error| match cause {
            Some(cause) => cause,
            None if !may_create && !path.exists() => names::unknown(database),
            None => convert(error),
        })?;
        // SAFETY: the result is dropped before the connection.
        let mut native = unsafe { Native::new(sqlite.handle(), options) }.ok_or_else(|| {
            Error::new(
                ErrorCode::ConfigDatabases,
                format!(
                    "{} is not replicated: check for symbolic links in its path",
                    path.display()
                ),
            )
        })?;
        native.set_must_exist(!may_create);
        let mut connection = Connection::new(sqlite, Some(native), database)?;
        connection.temporary_folder = Some(mount.places().dir().into());
        Ok(connection)
    }

    /// Opens a file that is not replicated.
    pub(crate) fn open_plain(path: &Path, flags: OpenFlags) -> Result<Connection> {
        initialize()?;
        let flags = flags | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let sqlite = rusqlite::Connection::open_with_flags_and_vfs(path, flags, SYSTEM_VFS)
            .map_err(convert)?;
        // SAFETY: the result is dropped before the connection.
        let native = unsafe { Native::new(sqlite.handle(), Options::default()) };
        Connection::new(sqlite, native, "")
    }

    fn new(
        sqlite: rusqlite::Connection,
        native: Option<Native>,
        database: &str,
    ) -> Result<Connection> {
        functions::install(&sqlite)?;
        sqlite
            .set_limit(Limit::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, MAX_PATTERN_BYTES)
            .map_err(convert)?;
        let connection = Connection {
            statements: LruCache::with_hasher(CACHED_STATEMENTS, FixedState::default()),
            cursors: BTreeMap::new(),
            cursor_count: 0,
            native,
            sqlite,
            hooks: Box::default(),
            settings: ConnectionSettings::default(),
            database: database.to_owned(),
            temporary_folder: None,
        };
        settings::apply(&connection.sqlite, connection.settings, connection.settings)?;
        // SAFETY: the hooks are boxed, and dropped after the connection.
        unsafe { connection.hooks.install(connection.sqlite.handle()) };
        Ok(connection)
    }

    pub fn database(&self) -> &str {
        &self.database
    }

    /// The database's side of the connection, which must come from [`Connection::open`].
    pub fn native(&mut self) -> &mut Native {
        self.native.as_mut().expect("the database is replicated")
    }

    /// Sets the rules for later statements.
    pub fn set_policy(&mut self, scope: Scope, origin: Origin) {
        let rules = |(scope, origin): (Scope, Origin)| {
            let is_trusted = origin == Origin::Application;
            (is_trusted, scope.is_defensive(origin))
        };
        let (is_trusted, is_defensive) = rules((scope, origin));
        if rules(self.hooks.policy.replace((scope, origin))) != (is_trusted, is_defensive) {
            // Neither call can fail with these arguments.
            _ = self.sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, is_defensive);
            _ = self.sqlite.set_limit(
                Limit::SQLITE_LIMIT_LENGTH,
                if is_trusted { i32::MAX } else { MAX_UNTRUSTED_BYTES },
            );
        }
    }

    /// Runs `work` without the rules, for statements of our own.
    pub fn trusted<T>(&mut self, work: impl FnOnce(&mut Connection) -> T) -> T {
        let policy = self.hooks.policy.take();
        let result = work(self);
        self.hooks.policy.set(policy);
        result
    }

    /// Runs a statement of our own that has no parameters.
    pub fn run(&mut self, sql: &str, limits: &Limits) -> Result<Rows> {
        self.trusted(|this| this.execute(sql, &Params::default(), limits))
            .map(|outcome| outcome.rows)
    }

    /// Changes the settings. Unset ones get the defaults of the native API.
    pub fn configure(&mut self, settings: ConnectionSettings) -> Result<()> {
        if settings != self.settings {
            self.trusted(|this| settings::apply(&this.sqlite, this.settings, settings))?;
            self.settings = settings;
        }
        Ok(())
    }

    /// The current settings, which a session's PRAGMAs may have changed.
    pub fn settings(&self) -> ConnectionSettings {
        self.settings
    }

    /// Compiles `sql` to find out what it does. Some PRAGMAs already act then.
    pub fn access(&mut self, sql: &str, limits: &Limits) -> Result<Arc<Access>> {
        self.call(limits, |this| this.with_prepared(sql, |_, prepared| Ok(prepared.access.clone())))
    }

    /// Runs one statement to its end.
    ///
    /// # Errors
    /// SQLite's, the policy's, `TIMEOUT`, `BUSY_RESULT_TOO_LARGE`, and those of the node.
    pub fn execute(&mut self, sql: &str, params: &Params, limits: &Limits) -> Result<Outcome> {
        self.execute_into(sql, params, limits, None)
    }

    /// As [`Connection::execute`]. If there is a `sink`, it gets the rows in batches as they fill up, and
    /// only the last ones are returned.
    pub fn execute_into(
        &mut self,
        sql: &str,
        params: &Params,
        limits: &Limits,
        mut sink: Option<&mut dyn FnMut(Rows) -> Result<()>>,
    ) -> Result<Outcome> {
        self.call(limits, |this| {
            this.with_prepared(sql, |this, prepared| {
                bind(prepared, params)?;
                let total = this.sqlite.total_changes();
                let rowid = this.sqlite.last_insert_rowid();
                this.hooks.old_rowid.set(Some(rowid));
                let bounds = if sink.is_some() { BATCH } else { (usize::MAX, usize::MAX) };
                let (rows, bytes) = loop {
                    match (read_rows(prepared, limits, bounds)?, &mut sink) {
                        ((rows, _, false), Some(sink)) => sink(rows)?,
                        ((rows, bytes, _), _) => break (rows, bytes),
                    }
                };
                // Other statements change rows only as a side effect, such as those of a new virtual table.
                let all = this.sqlite.total_changes().wrapping_sub(total);
                let rows_affected = if all > 0 && Verb::of(sql) == Verb::Change {
                    this.sqlite.changes()
                } else {
                    0
                };
                let new_rowid = this.sqlite.last_insert_rowid();
                let has_inserted =
                    rows_affected > 0 && this.hooks.old_rowid.get() != Some(new_rowid);
                let indirect_changes = all.saturating_sub(rows_affected);
                let last_insert_rowid = if has_inserted { new_rowid } else { 0 };
                Ok(Outcome { rows, bytes, rows_affected, indirect_changes, last_insert_rowid })
            })
        })
    }

    /// Starts a query, whose rows [`Connection::fetch`] returns.
    pub fn open_cursor(&mut self, statement: &Statement, limits: &Limits) -> Result<Cursor> {
        let mut prepared = self.call(limits, |this| this.prepare(&statement.sql))?.1;
        bind(&mut prepared, &statement.params)?;
        self.cursor_count += 1;
        self.cursors.insert(Cursor(self.cursor_count), prepared);
        Ok(Cursor(self.cursor_count))
    }

    /// The next rows of `cursor`, and whether they are the last. The end or an error closes it.
    pub fn fetch(&mut self, cursor: Cursor, limits: &Limits) -> Result<(Rows, bool)> {
        let mut prepared = self.cursors.remove(&cursor).ok_or_else(Error::closed)?;
        let (rows, _, is_last) = self.call(limits, |_| read_rows(&mut prepared, limits, BATCH))?;
        self.cursors.extend((!is_last).then_some((cursor, prepared)));
        Ok((rows, is_last))
    }

    pub fn in_transaction(&self) -> bool {
        !self.sqlite.is_autocommit()
    }

    /// Whether the open transaction has written to any database, even a temporary or attached one.
    pub fn has_written(&self) -> bool {
        // SAFETY: the connection is open, and null stands for all of its databases.
        unsafe {
            ffi::sqlite3_txn_state(self.sqlite.handle(), std::ptr::null()) == ffi::SQLITE_TXN_WRITE
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.in_transaction() && self.cursors.is_empty()
    }

    /// `last_insert_rowid()`, `changes()` and `total_changes()`.
    pub fn counters(&self) -> (i64, u64, u64) {
        (self.sqlite.last_insert_rowid(), self.sqlite.changes(), self.sqlite.total_changes())
    }

    /// Whether the transaction would fail at its commit, because of a deferred foreign key.
    pub fn violates_deferred(&self) -> bool {
        let mut current: c_int = 0;
        let mut highest: c_int = 0;
        // SAFETY: the connection is open.
        unsafe {
            ffi::sqlite3_db_status(
                self.sqlite.handle(),
                ffi::SQLITE_DBSTATUS_DEFERRED_FKS,
                &raw mut current,
                &raw mut highest,
                0,
            )
        };
        current > 0
    }

    /// Commits with `receipts` even if no page has changed, and returns the log index.
    pub fn commit(&mut self, receipts: Bytes) -> Result<u64> {
        self.native().attach(receipts, true);
        let committed = self.run("COMMIT", &Limits::none());
        self.native().attach(Bytes::new(), false);
        committed.inspect_err(|_| _ = self.roll_back()).map(|_| self.native().index())
    }

    /// Ends the transaction and the cursors, if there are any.
    ///
    /// # Errors
    /// `COMMIT_CONFLICT` if the transaction has seen a commit that failed. It has ended anyway.
    pub fn roll_back(&mut self) -> Result<()> {
        self.cursors.clear();
        if !self.in_transaction() {
            return Ok(());
        }
        let (result, cause) =
            capture_error(|| self.trusted(|this| this.sqlite.execute_batch("ROLLBACK")));
        cause.map_or(result.map_err(convert), Err)
    }

    /// The rusqlite connection, for work within `limits` that the other methods cannot do.
    pub(crate) fn with_sqlite<T>(
        &mut self,
        limits: &Limits,
        work: impl FnOnce(&mut rusqlite::Connection) -> Result<T>,
    ) -> Result<T> {
        self.trusted(|this| this.call(limits, |this| work(&mut this.sqlite)))
    }

    /// Runs `work` within `limits`, and replaces SQLite's error with its cause.
    pub(crate) fn call<T>(
        &mut self,
        limits: &Limits,
        work: impl FnOnce(&mut Connection) -> Result<T>,
    ) -> Result<T> {
        limits.cancel.reason().map_or(Ok(()), Err)?;
        // SAFETY: the box is neither replaced nor borrowed mutably while the connection lives.
        let hooks = unsafe { &*std::ptr::from_ref::<Hooks>(&self.hooks) };
        let memory = (hooks.policy.get().1 != Origin::Application).then_some(memory::LIMIT);
        let _floats = StandardFloats::new();
        let _temporary_files = TemporaryFiles::in_folder(self.temporary_folder.clone());
        let ((result, is_exceeded), cause) =
            hooks.during((limits.deadline, limits.lock_deadline), &limits.cancel, || {
                stack::with_stack(|| capture_error(|| memory::with_limit(memory, || work(self))))
            });
        result.map_err(|error| {
            let error = cause
                .or(hooks.failure.take())
                .or_else(|| is_exceeded.then(too_much_memory))
                .unwrap_or(error);
            // The error may be due to a row whose commit will fail.
            let is_due_to_data = matches!(error.kind(), ErrorKind::Constraint | ErrorKind::Sql);
            let waits = is_due_to_data
                && !matches!(hooks.policy.get().0, Scope::Batch | Scope::Replay)
                && !InjectedBug::AcknowledgeDirtyRead.is_active();
            waits.then(|| self.native.as_mut()?.settle().err()).flatten().unwrap_or(error)
        })
    }

    pub(crate) fn with_prepared<T>(
        &mut self,
        sql: &str,
        work: impl FnOnce(&mut Connection, &mut Prepared) -> Result<T>,
    ) -> Result<T> {
        let (key, mut prepared) = self.prepare(sql)?;
        let result = work(self, &mut prepared);
        prepared.reset();
        if prepared.access.pragma.as_ref().is_some_and(settings::may_change)
            && !self.hooks.policy.get().0.is_shared()
        {
            self.settings =
                self.trusted(|this| settings::read(&this.sqlite)).unwrap_or(self.settings);
        }
        // Many PRAGMAs act when they are compiled, and SQLite never compiles an EXPLAIN again.
        // The check of an ALTER TABLE depends on the schema.
        let is_reusable = || {
            prepared.access.pragma.is_none()
                && prepared.access.altered.is_none()
                && !trusts_cached_schema(sql)
        };
        if let Some(key) =
            key.or_else(|| (is_reusable() && sql.len() <= MAX_CACHED_BYTES).then(|| sql.to_owned()))
        {
            self.statements.insert(key, (prepared, self.hooks.policy.get()));
        }
        result
    }

    /// Also returns the key, if the statement comes from the cache.
    fn prepare(&mut self, sql: &str) -> Result<(Option<String>, Prepared)> {
        let policy = self.hooks.policy.get();
        if let Some((key, (prepared, _))) =
            self.statements.remove_entry(sql).filter(|(_, (_, its))| *its == policy)
        {
            return Ok((Some(key), prepared));
        }
        let pragma = Pragma::compiled_by(sql);
        // SQLite would answer with the mode that the file had at this connection's last read.
        let reads_mode =
            |pragma: &Pragma| pragma.name == "auto_vacuum" && pragma.argument.is_none();
        if trusts_cached_schema(sql) || pragma.as_ref().is_some_and(reads_mode) {
            self.check_schema()?;
        }
        let sql = only_statement(sql)?;
        let compiled = match &pragma {
            Some(pragma) if pragma.name == "busy_timeout" => self.compile_busy_timeout(sql, pragma),
            _ => self.compile(sql),
        };
        match compiled {
            // SQLite looks for a newer schema only after some errors, such as a missing table. The caller of a
            // shared connection cannot know which schema that has last seen.
            Err(error) if error.code() == ErrorCode::SQLITE_ERROR && policy.0.is_shared() => {
                self.check_schema()?;
                Ok((None, self.compile(sql)?))
            }
            compiled => Ok((None, compiled?)),
        }
    }

    /// This PRAGMA installs SQLite's own busy handler, which cannot be cancelled. Ours takes over its time.
    fn compile_busy_timeout(&mut self, sql: &str, pragma: &Pragma) -> Result<Prepared> {
        let known = self.hooks.busy_timeout.get();
        self.sqlite.busy_timeout(known.unwrap_or_default()).map_err(convert)?;
        let compiled = self.compile(sql);
        if compiled.is_ok() && pragma.argument.is_some() {
            let millis =
                self.sqlite.pragma_query_value(None, "busy_timeout", |row| row.get::<_, u32>(0));
            self.hooks.busy_timeout.set(millis.ok().map(|it| Duration::from_millis(it.into())));
        }
        // SAFETY: as in `new`.
        unsafe { self.hooks.install_busy(self.sqlite.handle()) };
        compiled
    }

    /// Makes SQLite read the schema again if another connection has changed it.
    pub(crate) fn check_schema(&self) -> Result<()> {
        self.sqlite.execute_batch("SELECT 1 FROM sqlite_schema WHERE 0").map_err(convert)
    }

    /// Whether a statement with `access` depends on a temporary object in a way that compiling does not
    /// show: it changes the main database through such a trigger, or reads no column of such a table.
    pub fn hides_temporary(&mut self, access: &Access) -> bool {
        let sql = "SELECT 1 FROM sqlite_temp_master WHERE name = ? COLLATE NOCASE";
        !self.hooks.policy.get().0.is_shared()
            && self.trusted(|this| {
                let exists = |name| this.sqlite.prepare_cached(sql)?.exists([name]);
                access.triggers.iter().chain(&access.tables).any(|name| exists(name) != Ok(false))
            })
    }

    /// Whether `sql` uses a table of sqlite-vec, which keeps a part of a row that it has refused.
    pub fn uses_vectors(&mut self, sql: &str, limits: &Limits) -> bool {
        let Ok(access) = self.access(sql, limits) else { return false };
        access
            .tables
            .iter()
            .any(|table| vector_tables::is_vector_table(&self.sqlite, "main", table))
    }

    /// Finds what SQL from the network may not use, which the authorizer refuses from then on.
    fn unlisted(&self) -> Result<&Unlisted> {
        if let Some(unlisted) = self.hooks.unlisted.get() {
            return Ok(unlisted);
        }
        let unlisted = Unlisted::of(&self.sqlite)?;
        Ok(self.hooks.unlisted.get_or_init(|| unlisted))
    }

    pub(crate) fn compile(&mut self, sql: &str) -> Result<Prepared> {
        let is_remote = self.hooks.policy.get().1 != Origin::Application;
        if is_remote {
            self.unlisted()?.check_text(sql)?;
        }
        stored_like::check(&self.sqlite, sql)?;
        let compile = || {
            self.hooks.access.replace(Some(Access::default()));
            // SAFETY: every statement is dropped before the connection.
            unsafe {
                Prepared::new(self.sqlite.handle(), sql, || {
                    self.hooks.access.take().unwrap_or_default()
                })
            }
        };
        let mut prepared = match compile() {
            // Deeply nested views need more stack.
            Err(_) if memory::forgive() => stack::with_deep_stack(compile).map_err(convert)?,
            compiled => compiled,
        }?;
        prepared.redaction.hides_paths = is_remote && prepared.access.lists_files;
        if let Some((database, table)) = &prepared.access.altered {
            vector_tables::check_alter(&self.sqlite, database, table)?;
        }
        // SQLite regards some PRAGMAs as writes, even without an argument.
        let is_write = !prepared.access.is_read_only && prepared.access.pragma.is_none();
        if self.hooks.policy.get().0 == Scope::Query && is_write {
            Err(write_in_query())
        } else {
            Ok(prepared)
        }
    }

    /// The longest wait for other nodes.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.native().options().timeout = timeout;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(native) = &mut self.native {
            native.set_may_block(false);
        }
        // A rollback may try to ask the node, which now fails.
        _ = self.roll_back();
    }
}

/// Steps until the end, or until it has `bounds` rows or bytes. Also returns the bytes, and whether the
/// statement has ended.
fn read_rows(
    prepared: &mut Prepared,
    limits: &Limits,
    bounds: (usize, usize),
) -> Result<(Rows, usize, bool)> {
    let mut values = Vec::new();
    let mut bytes = 0;
    while values.len() < bounds.0 && bytes < bounds.1 {
        let Some(row) = prepared.step(limits.is_lossy)? else {
            let rows = prepared.rows(values);
            let names = rows.columns().iter().map(String::len).sum::<usize>();
            return Ok((rows, bytes + names, true));
        };
        bytes +=
            size_of_val(&row) + size_of_val(&row[..]) + row.iter().map(Value::size).sum::<usize>();
        if bytes > limits.max_bytes && bounds != BATCH {
            let message = format!(
                "the result is larger than {} MiB: select fewer rows or columns, or read it in batches, with query_stream()",
                limits.max_bytes as f64 / f64::from(1 << 20)
            );
            return Err(Error::new(ErrorCode::BusyResultTooLarge, message).with_retryable(false));
        }
        values.push(row);
    }
    Ok((prepared.rows(values), bytes, false))
}
