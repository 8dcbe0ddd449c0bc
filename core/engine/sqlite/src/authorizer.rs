//! Decides what a statement may do, while SQLite compiles it
//! (<https://www.sqlite.org/c3ref/set_authorizer.html>).

use std::ffi::c_int;

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_vfs::CONDITIONS_TABLE;
use rusqlite::ffi;

use crate::policy::{Origin, Policy, Scope};
use crate::sql::{INSPECTING_PRAGMAS, is_one_of, starts_with};

/// The savepoint around each request on the leader.
pub(crate) const REQUEST_SAVEPOINT: &str = "quorumlite_request";

/// The name of the table that lists the append-only tables, in its column `name`.
pub(crate) const APPEND_ONLY_TABLE: &str = "quorumlite_append_only";
/// The same for the columns in which the last write wins, each as `table.column`.
pub(crate) const LAST_WINS_TABLE: &str = "quorumlite_last_wins";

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

impl Action<'_> {
    pub(crate) fn changes_rows(&self) -> bool {
        matches!(self.code, ffi::SQLITE_INSERT | ffi::SQLITE_UPDATE | ffi::SQLITE_DELETE)
    }

    /// ALTER TABLE reads the temporary schema even if it is empty.
    pub(crate) fn is_temporary(&self) -> bool {
        self.database == "temp" && self.first != "sqlite_temp_master"
    }

    fn names(&self, object: &str) -> bool {
        is_one_of(object, &[self.first, self.second.unwrap_or_default()])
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
    pub(crate) fn check(&self, policy: Policy) -> Result<()> {
        let Policy { scope, origin } = policy;
        let is_shared = policy.is_shared();
        let is_trusted = !policy.is_remote();
        let is_own = |name: &str| name.eq_ignore_ascii_case(REQUEST_SAVEPOINT);
        let (code, message) = match self.code {
            ffi::SQLITE_FUNCTION if self.second == Some("load_extension") => (
                ErrorCode::ForbiddenStatement,
                "load_extension() is not available: the application can register functions with a \
                 session instead",
            ),
            ffi::SQLITE_FUNCTION if self.handles_addresses() => (
                ErrorCode::ForbiddenStatement,
                "fts3_tokenizer() and fts5() are not available, because they handle memory \
                 addresses: load an FTS5 tokenizer as an extension instead",
            ),
            _ if !is_shared && is_trusted => return Ok(()),
            _ if origin == Origin::Device && !self.is_allowed_to_devices() => (
                ErrorCode::ForbiddenRights,
                "a device token only allows changes to the rows of the application's tables: use \
                 a member of the cluster for the schema, settings, locks and feeds",
            ),
            ffi::SQLITE_SAVEPOINT if scope == Scope::Replay && !self.second.is_some_and(is_own) => {
                return Ok(());
            }
            ffi::SQLITE_TRANSACTION | ffi::SQLITE_SAVEPOINT if is_shared => (
                ErrorCode::ForbiddenStatement,
                "BEGIN, COMMIT, ROLLBACK, SAVEPOINT and RELEASE are not allowed here: every write \
                 is a transaction, execute_batch() applies several statements atomically, and \
                 transaction() starts an interactive transaction",
            ),
            // VACUUM attaches a database without a name, while it runs.
            ffi::SQLITE_ATTACH if !is_shared && self.first.is_empty() && self.is_running => {
                return Ok(());
            }
            ffi::SQLITE_ATTACH if !is_trusted => (
                ErrorCode::ForbiddenStatement,
                "SQL from the network cannot use ATTACH or VACUUM INTO, which open files on the \
                 server: download a backup instead",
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
                    "SQL from the network cannot guard locks or acknowledge feeds: use /api/feeds \
                     instead",
                )
            }
            ffi::SQLITE_PRAGMA => return self.check_pragma(scope),
            _ if is_shared && self.is_temporary() => (
                ErrorCode::ForbiddenStatement,
                "temporary tables, views and triggers need a connection of their own: use a \
                 session, or WITH",
            ),
            _ if !is_trusted && self.names("sqlite_dbpage") => (
                ErrorCode::ForbiddenStatement,
                "SQL from the network cannot use sqlite_dbpage: download a backup instead",
            ),
            _ => return Ok(()),
        };
        Err(Error::new(code, message))
    }

    /// Whether the statement succeeds without any effect, instead of being refused.
    pub(crate) fn is_ignored(&self, policy: Policy) -> bool {
        self.code == ffi::SQLITE_PRAGMA
            && policy == (Policy { scope: Scope::Script, origin: Origin::Http })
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
                let own =
                    [CONDITIONS_TABLE, APPEND_ONLY_TABLE, LAST_WINS_TABLE, "quorumlite_migrations"];
                !is_reserved && !is_one_of(self.first, &own)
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
