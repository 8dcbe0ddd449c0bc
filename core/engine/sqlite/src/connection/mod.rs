//! [`Connection`]: one connection of the bundled SQLite to a replicated database.

mod attached;
mod compile;
mod execute;
mod facts;
mod limits;
mod usage;

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use foldhash::fast::FixedState;
use hashlink::LruCache;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::floats::StandardFloats;
use quorumlite_base::host::fork;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Rows};
use quorumlite_pages::{MAIN, names};
use quorumlite_vfs::{Mount, Native, Options, TemporaryFiles, capture_error};
use rusqlite::config::DbConfig;
use rusqlite::limits::Limit;
use rusqlite::{OpenFlags, ffi};

pub use self::attached::AttachedUse;
use self::compile::Cached;
pub use self::execute::{Cursor, Outcome};
pub use self::limits::{INLINE_TIMEOUT, Limits, MAX_INLINE_BYTES, MAX_RESULT_BYTES};
use self::usage::Compiled;
pub(crate) use self::usage::Memory;
use crate::error::{convert, too_much_memory};
use crate::guards::rebuilds::{Rebuilds, dependent_children, has_children};
use crate::hooks::Hooks;
use crate::policy::{Origin, Policy, Scope};
use crate::prepared::Prepared;
use crate::row_changes::collector::Watching;
use crate::{functions, memory, settings, stack};

/// The limit on a value or a row in SQL from the network, in bytes.
const MAX_UNTRUSTED_BYTES: i32 = 16 << 20;
/// The limit on a pattern of LIKE or GLOB, in bytes. It bounds the stack that matching needs.
const MAX_PATTERN_BYTES: i32 = 10_000;
pub(crate) const SYSTEM_VFS: &str = if cfg!(windows) { "win32" } else { "unix" };
const CACHED_STATEMENTS: usize = 256;

/// All methods may block, but dropping does not. The fields are dropped in this order.
pub struct Connection {
    statements: LruCache<String, Rc<Cached>, FixedState>,
    /// Tells when the schema has changed: see [`facts`].
    probe: Option<Prepared>,
    /// The probe's last answer, while the transaction has only read and changed rows since.
    generation: Option<i32>,
    cursors: BTreeMap<Cursor, Prepared>,
    cursor_count: u64,
    compiled: Compiled,
    /// `None` for a plain file.
    native: Option<Native>,
    pub(crate) sqlite: rusqlite::Connection,
    pub(crate) hooks: Box<Hooks>,
    pub(crate) rebuilds: Rebuilds,
    pub(crate) watching: Watching,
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
                "statements have no memory limit, because this process has used SQLite before \
                 Quorumlite: open the node first"
            );
        }
        quorumlite_vfs::register_bundled(false).inspect(|()| crate::fork::install())
    };
    fork::once(&RESULT, first).clone()
}

impl Connection {
    /// Opens `database` for the [`Scope::Session`] of the application. Only the main one is
    /// created. On a device, it does not show pending writes unless it is told to.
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
        if !mount.is_open() {
            return Err(Error::closed());
        }
        if database == quorumlite_pages::FILES_DATABASE {
            return Err(names::unknown(database));
        }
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
        native.set_shows_pending_writes(false);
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
        let mut connection = Connection {
            statements: LruCache::with_hasher(CACHED_STATEMENTS, FixedState::default()),
            probe: None,
            generation: None,
            cursors: BTreeMap::new(),
            cursor_count: 0,
            compiled: Compiled::default(),
            native,
            sqlite,
            hooks: Box::default(),
            rebuilds: Rebuilds::default(),
            watching: Watching::default(),
            settings: ConnectionSettings::default(),
            database: database.to_owned(),
            temporary_folder: None,
        };
        settings::apply(&connection.sqlite, connection.settings, connection.settings)?;
        // SAFETY: the hooks are boxed, and dropped after the connection.
        unsafe { connection.hooks.install(connection.sqlite.handle()) };
        if let Some(native) = &mut connection.native {
            let hooks = std::ptr::from_ref::<Hooks>(&connection.hooks);
            // SAFETY: as above.
            native.set_interruption(Box::new(move || unsafe { &*hooks }.is_cancelled()));
        }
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
        let new = Policy { scope, origin };
        let old = self.hooks.policy.replace(new);
        if old.is_remote() == new.is_remote() && old.is_defensive() == new.is_defensive() {
            return;
        }
        let max_length = if new.is_remote() { MAX_UNTRUSTED_BYTES } else { i32::MAX };
        // Neither call can fail with these arguments.
        _ = self.sqlite.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, new.is_defensive());
        _ = self.sqlite.set_limit(Limit::SQLITE_LIMIT_LENGTH, max_length);
    }

    /// Sets the result of `quorumlite_writer()` for later statements: the name of a token, or `None`
    /// for a member. Until the first call, it is that of this node. Whoever runs the requests of
    /// others must call this before each, on a connection that the [`Pool`](crate::Pool) never lends.
    pub fn set_writer(&mut self, name: Option<&str>) {
        if let Some(native) = &mut self.native {
            native.set_writer(name);
        }
    }

    /// Sets the limit on a value or a row, in bytes, and returns the previous one.
    pub fn limit_values(&mut self, bytes: usize) -> usize {
        let bytes = i32::try_from(bytes).unwrap_or(i32::MAX);
        // Only a negative limit is an error.
        let previous = self.sqlite.set_limit(Limit::SQLITE_LIMIT_LENGTH, bytes).unwrap_or(i32::MAX);
        previous as usize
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
            self.generation = None;
            self.trusted(|this| settings::apply(&this.sqlite, this.settings, settings))?;
            self.settings = settings;
        }
        Ok(())
    }

    /// The current settings, which a session's PRAGMAs may have changed.
    pub fn settings(&self) -> ConnectionSettings {
        self.settings
    }

    /// The value of `PRAGMA busy_timeout`, if it was set.
    pub fn busy_timeout(&self) -> Option<Duration> {
        self.hooks.busy_timeout.get()
    }

    pub fn set_busy_timeout(&mut self, timeout: Option<Duration>) {
        self.hooks.busy_timeout.set(timeout);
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

    /// Whether the open transaction has begun to read.
    pub fn has_snapshot(&self) -> bool {
        // SAFETY: the connection is open.
        unsafe {
            ffi::sqlite3_txn_state(self.sqlite.handle(), c"main".as_ptr()) != ffi::SQLITE_TXN_NONE
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        !self.in_transaction() && self.cursors.is_empty()
    }

    /// The value of SQLite's `last_insert_rowid()`.
    pub fn last_insert_rowid(&self) -> i64 {
        self.sqlite.last_insert_rowid()
    }

    /// The value of SQLite's `changes()`.
    pub fn changes(&self) -> u64 {
        self.sqlite.changes()
    }

    /// Whether the transaction would fail at its commit, because of a deferred foreign key.
    pub fn violates_deferred(&self) -> bool {
        self.status(ffi::SQLITE_DBSTATUS_DEFERRED_FKS) > 0
    }

    /// Whether another table has a foreign key to `table`.
    pub fn has_children(&mut self, table: &str, limits: &Limits) -> Result<bool> {
        self.with_sqlite(limits, |sqlite| has_children(sqlite, table))
    }

    /// The other tables with rows that an `ON DELETE` action would change if `table` were emptied.
    pub fn dependent_children(&mut self, table: &str, limits: &Limits) -> Result<Vec<String>> {
        self.with_sqlite(limits, |sqlite| dependent_children(sqlite, table))
    }

    /// Ends the transaction and the cursors, if there are any.
    ///
    /// # Errors
    /// `CONFLICT` if the transaction has seen a commit that failed. It has ended anyway.
    pub fn roll_back(&mut self) -> Result<()> {
        self.cursors.clear();
        self.generation = None;
        if !self.in_transaction() {
            return Ok(());
        }
        let roll_back = |this: &mut Connection| {
            this.with_prepared("ROLLBACK", |_, prepared| prepared.step(false).map(drop))
        };
        let (result, cause) = capture_error(|| self.trusted(roll_back));
        cause.map_or(result, Err)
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
        self.generation = None;
        if let Some(reason) = limits.cancel.reason() {
            return Err(reason);
        }
        // SAFETY: the box is neither replaced nor borrowed mutably while the connection lives.
        let hooks = unsafe { &*std::ptr::from_ref::<Hooks>(&self.hooks) };
        let memory = hooks.policy.get().is_remote().then_some(memory::LIMIT);
        let _floats = StandardFloats::new();
        let _temporary_files = TemporaryFiles::in_folder(self.temporary_folder.clone());
        let turn_deadline = limits.turn_deadline.clone();
        let ((result, is_exceeded), cause) = hooks.during(
            limits.deadline,
            limits.lock_deadline,
            turn_deadline,
            &limits.cancel,
            || stack::with_stack(|| capture_error(|| memory::with_limit(memory, || work(self)))),
        );
        result.map_err(|error| {
            cause
                .or(hooks.failure.take())
                .or_else(|| is_exceeded.then(too_much_memory))
                .unwrap_or(error)
        })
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
            // SAFETY: the connection is open, and no call is running on it.
            unsafe { Native::stop_blocking_in_attached(self.sqlite.handle()) };
        }
        // A rollback may try to ask the node, which now fails.
        _ = self.roll_back();
    }
}
