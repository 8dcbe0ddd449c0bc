//! Decides what a statement may do, and notes what it does, while SQLite compiles it
//! (<https://www.sqlite.org/c3ref/set_authorizer.html>).

use std::collections::BTreeSet;
use std::ffi::c_int;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_vfs::CONDITIONS_TABLE;
use rusqlite::ffi;

use crate::sql::{
    INSPECTING_PRAGMAS, Pragma, begins_with, is_one_of, reads_pragma_table, starts_with,
};

/// The savepoint around each request on the leader.
pub(crate) const REQUEST_SAVEPOINT: &str = "quorumlite_request";

/// Their effect belongs to the transaction.
const WRITING_PRAGMAS: &[&str] =
    &["application_id", "defer_foreign_keys", "incremental_vacuum", "optimize", "user_version"];
/// They act without an argument. All others then only report a value.
const ACTING_PRAGMAS: &[&str] =
    &["incremental_vacuum", "optimize", "shrink_memory", "wal_checkpoint"];
/// They cannot damage the database or exhaust the machine.
const HARMLESS_PRAGMAS: &[&str] = &[
    "analysis_limit",
    "auto_vacuum",
    "busy_timeout",
    "case_sensitive_like",
    "foreign_keys",
    "journal_mode",
    "legacy_alter_table",
    "query_only",
    "recursive_triggers",
    "secure_delete",
    "synchronous",
    "wal_checkpoint",
];

/// They only tune a connection, but could exhaust the machine. Scripts often start with them.
const TUNING_PRAGMAS: &[&str] =
    &["cache_size", "cache_spill", "locking_mode", "mmap_size", "temp_store", "threads"];

/// Who has sent the SQL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Origin {
    #[default]
    Application,
    /// It has an allow-list, cannot reach other files or the raw pages, and its memory is limited.
    Http,
    /// As [`Origin::Http`], and it can change only the rows of the application's tables.
    Device,
}

/// What the connection is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Scope {
    /// Reads on a shared connection.
    Query,
    /// Reads and writes on a shared connection, within a transaction that its user controls.
    Write,
    /// As [`Scope::Write`], on the leader, which holds back all results until its commit.
    Batch,
    /// As [`Scope::Batch`], with savepoints.
    Replay,
    /// Anything, on a connection with one user.
    #[default]
    Session,
    /// As [`Scope::Session`]. Even SQL from the network may write the schema directly, as dumps do.
    Script,
}

/// A statement that controls transactions. Savepoints have their name in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Control {
    Begin,
    Commit,
    Rollback,
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

/// What a statement does.
#[derive(Debug, Clone, Default)]
pub struct Access {
    pub control: Option<Control>,
    pub is_read_only: bool,
    /// Present if it is a PRAGMA. This comes from its tokens, because the authorizer also reports
    /// the PRAGMAs that a virtual table runs when it is first used.
    pub pragma: Option<Pragma>,
    /// Whether it is an ATTACH.
    pub attaches: bool,
    /// Whether it calls `last_insert_rowid()`, even through a view or a trigger.
    pub reads_last_rowid: bool,
    /// The tables of the main database that it uses. One that is only joined by USING may be missing.
    pub tables: BTreeSet<String>,
    /// Whether it names a temporary object. Triggers do not count.
    pub uses_temporary: bool,
    /// The triggers through which it changes the main database.
    pub(crate) triggers: BTreeSet<String>,
    /// Whether it changes rows or objects in the main database.
    pub(crate) changes_main: bool,
    pub changes_schema: bool,
    /// The database and the table of an ALTER TABLE.
    pub(crate) altered: Option<(String, String)>,
    /// Whether it is `PRAGMA database_list`.
    pub(crate) lists_files: bool,
}

/// One call of the authorizer.
pub(crate) struct Action<'a> {
    pub(crate) code: c_int,
    pub(crate) first: &'a str,
    pub(crate) second: Option<&'a str>,
    pub(crate) database: &'a str,
    /// The trigger or view that it comes from.
    pub(crate) accessor: Option<&'a str>,
    /// A running statement is compiling another.
    pub(crate) is_running: bool,
}

/// Whether SQLite may answer `sql` from its cached schema, without checking that this is current.
pub(crate) fn trusts_cached_schema(sql: &str) -> bool {
    begins_with(sql, &["EXPLAIN"])
        || Pragma::of(sql).is_some_and(|pragma| pragma.only_inspects())
        || reads_pragma_table(sql, INSPECTING_PRAGMAS)
}

impl Scope {
    pub(crate) fn is_shared(self) -> bool {
        !matches!(self, Scope::Session | Scope::Script)
    }

    /// Whether SQL from `origin` is kept from writing the schema and shadow tables directly.
    pub(crate) fn is_defensive(self, origin: Origin) -> bool {
        self.is_shared() || origin != Origin::Application && self != Scope::Script
    }
}

impl Access {
    /// Whether it may write anything but temporary objects.
    pub fn writes_main(&self) -> bool {
        !self.is_read_only && self.control.is_none() && (self.changes_main || !self.uses_temporary)
    }

    pub(crate) fn note(&mut self, action: &Action<'_>) {
        let name = || action.second.unwrap_or_default().to_ascii_lowercase();
        match (action.code, action.first) {
            (ffi::SQLITE_TRANSACTION, "BEGIN") => self.control = Some(Control::Begin),
            (ffi::SQLITE_TRANSACTION, "COMMIT") => self.control = Some(Control::Commit),
            (ffi::SQLITE_TRANSACTION, _) => self.control = Some(Control::Rollback),
            (ffi::SQLITE_SAVEPOINT, "BEGIN") => self.control = Some(Control::Savepoint(name())),
            (ffi::SQLITE_SAVEPOINT, "RELEASE") => self.control = Some(Control::Release(name())),
            (ffi::SQLITE_SAVEPOINT, _) => self.control = Some(Control::RollbackTo(name())),
            (ffi::SQLITE_PRAGMA, pragma) => {
                self.lists_files |= pragma.eq_ignore_ascii_case("database_list");
            }
            (ffi::SQLITE_ATTACH, _) => self.attaches = true,
            (ffi::SQLITE_FUNCTION, _) => {
                self.reads_last_rowid |= action.second == Some("last_insert_rowid")
            }
            (ffi::SQLITE_ALTER_TABLE, database) => self.altered = Some((database.into(), name())),
            _ => {}
        }
        self.uses_temporary |= action.is_temporary() && action.accessor.is_none();
        if action.database == "main" && action.changes_rows() {
            self.changes_main = true;
            self.triggers.extend(action.accessor.map(str::to_owned));
            self.changes_schema |= action.first == "sqlite_master";
        }
        let is_table = action.changes_rows() || action.code == ffi::SQLITE_READ;
        if is_table
            && action.database != "temp"
            && !starts_with(action.first, "sqlite_")
            && !self.tables.contains(action.first)
        {
            self.tables.insert(action.first.to_owned());
        }
    }
}

impl Action<'_> {
    fn changes_rows(&self) -> bool {
        matches!(self.code, ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE)
    }

    /// ALTER TABLE reads the temporary schema even if it is empty.
    fn is_temporary(&self) -> bool {
        self.database == "temp" && self.first != "sqlite_temp_master"
    }

    /// Whether the function takes or returns a memory address. An extension calls `fts5()` in a
    /// statement of its own, to add a tokenizer.
    fn handles_addresses(&self) -> bool {
        let name = self.second.unwrap_or_default();
        name.eq_ignore_ascii_case("fts3_tokenizer")
            || name.eq_ignore_ascii_case("fts5") && !self.is_running
    }

    /// # Errors
    /// `Forbidden`.
    pub(crate) fn check(&self, scope: Scope, origin: Origin) -> Result<()> {
        let is_shared = scope.is_shared();
        let is_trusted = origin == Origin::Application;
        let is_own = |name: &str| name.eq_ignore_ascii_case(REQUEST_SAVEPOINT);
        let (code, message) = match self.code {
            ffi::SQLITE_FUNCTION if self.second == Some("load_extension") => (
                ErrorCode::ForbiddenStatement,
                "load_extension() is not available: the application can register functions with a session instead",
            ),
            ffi::SQLITE_FUNCTION if self.handles_addresses() => (
                ErrorCode::ForbiddenStatement,
                "fts3_tokenizer() and fts5() are not available, because they handle memory \
                 addresses: load an FTS5 tokenizer as an extension instead",
            ),
            _ if !is_shared && is_trusted => return Ok(()),
            _ if origin == Origin::Device && !self.is_allowed_to_devices() => (
                ErrorCode::ForbiddenRights,
                "a device token only allows changes to the rows of the application's tables: use a member \
                 of the cluster for the schema, settings, locks and feeds",
            ),
            ffi::SQLITE_SAVEPOINT if scope == Scope::Replay && !self.second.is_some_and(is_own) => {
                return Ok(());
            }
            ffi::SQLITE_TRANSACTION | ffi::SQLITE_SAVEPOINT if is_shared => (
                ErrorCode::ForbiddenStatement,
                "BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE are not allowed here: every write is a \
                 transaction, execute_batch() applies several statements atomically, and transaction() \
                 starts an interactive transaction",
            ),
            // VACUUM attaches a database without a name, while it runs.
            ffi::SQLITE_ATTACH if !is_shared && self.first.is_empty() && self.is_running => {
                return Ok(());
            }
            ffi::SQLITE_ATTACH if !is_trusted => (
                ErrorCode::ForbiddenStatement,
                "SQL from the network cannot use ATTACH or VACUUM INTO, which open files on the server: \
                 download a backup instead",
            ),
            ffi::SQLITE_ATTACH | ffi::SQLITE_DETACH if is_shared => (
                ErrorCode::ForbiddenStatement,
                "ATTACH and DETACH need a connection of their own: use a session",
            ),
            ffi::SQLITE_INSERT
                if !is_trusted && self.first.eq_ignore_ascii_case(CONDITIONS_TABLE) =>
            {
                (
                    ErrorCode::ForbiddenStatement,
                    "SQL from the network cannot guard locks or acknowledge feeds: use /api/feeds instead",
                )
            }
            ffi::SQLITE_PRAGMA => return self.check_pragma(scope),
            _ if is_shared && self.is_temporary() => (
                ErrorCode::ForbiddenStatement,
                "temporary tables, views and triggers need a connection of their own: use a session, or WITH",
            ),
            _ if !is_trusted
                && [self.first, self.second.unwrap_or_default()]
                    .iter()
                    .any(|it| it.eq_ignore_ascii_case("sqlite_dbpage")) =>
            {
                (
                    ErrorCode::ForbiddenStatement,
                    "SQL from the network cannot use sqlite_dbpage: download a backup instead",
                )
            }
            _ => return Ok(()),
        };
        Err(Error::new(code, message))
    }

    /// Whether the statement succeeds without any effect, instead of being refused.
    pub(crate) fn is_ignored(&self, scope: Scope, origin: Origin) -> bool {
        (self.code, scope, origin) == (ffi::SQLITE_PRAGMA, Scope::Script, Origin::Http)
            && self.second.is_some()
            && is_one_of(self.first, TUNING_PRAGMAS)
    }

    fn check_pragma(&self, scope: Scope) -> Result<()> {
        let is = |names| is_one_of(self.first, names);
        let advice = match scope {
            _ if is(INSPECTING_PRAGMAS) || self.second.is_none() && !is(ACTING_PRAGMAS) => {
                return Ok(());
            }
            Scope::Query if is(WRITING_PRAGMAS) => "query() only reads, so send it with execute()",
            _ if is(WRITING_PRAGMAS) => return Ok(()),
            Scope::Script if is(&["writable_schema", "ignore_check_constraints"]) => return Ok(()),
            Scope::Session | Scope::Script if is(HARMLESS_PRAGMAS) => return Ok(()),
            Scope::Session | Scope::Script => "SQL from the network cannot set it",
            _ => "it would change a connection that other calls share, so run it in a session",
        };
        let message = format!("PRAGMA {} is not available here: {advice}", self.first);
        Err(Error::new(ErrorCode::ForbiddenPragma, message))
    }

    fn is_allowed_to_devices(&self) -> bool {
        let is_reserved =
            starts_with(self.first, "sqlite_") || starts_with(self.first, "_quorumlite_");
        match self.code {
            // SQLite reports a change of its schema table when it connects a virtual table.
            ffi::SQLITE_UPDATE if self.first == "sqlite_master" => true,
            _ if self.changes_rows() => {
                !is_reserved && !is_one_of(self.first, &[CONDITIONS_TABLE, "quorumlite_migrations"])
            }
            ffi::SQLITE_PRAGMA => {
                !is_one_of(self.first, WRITING_PRAGMAS)
                    || self.first.eq_ignore_ascii_case("defer_foreign_keys")
            }
            ffi::SQLITE_READ
            | ffi::SQLITE_SELECT
            | ffi::SQLITE_FUNCTION
            | ffi::SQLITE_RECURSIVE
            | ffi::SQLITE_SAVEPOINT
            | ffi::SQLITE_TRANSACTION => true,
            _ => false,
        }
    }
}
