//! Compiles statements under the connection's policy, and caches them.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::error::{ErrorCode, Result};
use quorumlite_vfs::Native;

use super::{Connection, Limits};
use crate::access::Access;
use crate::error::{convert, write_in_query};
use crate::guards::allow_list::Unlisted;
use crate::guards::{stored_like, vector_tables};
use crate::policy::{Policy, Scope};
use crate::prepared::Prepared;
use crate::sql::{
    INSPECTING_PRAGMAS, LimitedChange, Pragma, Verb, begins_with, only_statement, quote,
    reads_pragma_table,
};
use crate::{memory, settings, stack};

/// It does nothing but compare the schema with the one for which it was compiled.
pub(super) const SCHEMA_PROBE: &str = "SELECT 1 FROM sqlite_schema WHERE 0";
/// Longer SQL is not cached.
const MAX_CACHED_BYTES: usize = 1 << 20;
/// Of the statements that are longer, such as an ORM's insert of many rows, only the last is cached.
const USUAL_BYTES: usize = 16 << 10;

/// A statement in the cache. Only calls with the same policy may use it, or with the same one
/// [for queries](Policy::for_queries).
pub(super) struct Cached {
    /// Empty while it runs.
    pub(super) prepared: Cell<Option<Box<Prepared>>>,
    policy: Policy,
}

impl Connection {
    /// Compiles `sql` to find out what it does. Some PRAGMAs already act then.
    pub fn access(&mut self, sql: &str, limits: &Limits) -> Result<Arc<Access>> {
        self.call(limits, |this| this.with_prepared(sql, |_, prepared| Ok(prepared.access.clone())))
    }

    /// Runs `work` on the statement `sql`, which is in the cache afterwards if that is possible.
    pub(crate) fn with_prepared<T>(
        &mut self,
        sql: &str,
        work: impl FnOnce(&mut Connection, &mut Prepared) -> Result<T>,
    ) -> Result<T> {
        let cached = self.cached(sql);
        let mut prepared = self.prepare(sql, cached.as_deref())?;
        let result = work(self, &mut prepared);
        prepared.reset();
        let policy = self.hooks.policy.get();
        if prepared.access.pragma.as_ref().is_some_and(settings::may_change)
            && !policy.is_shared()
            && let Ok(settings) = self.trusted(|this| settings::read(&this.sqlite))
        {
            self.settings = settings;
        }
        if let Some(cached) = cached {
            cached.prepared.set(Some(prepared));
        } else if !self.is_used_once(&prepared) && may_cache(sql, &prepared.access) {
            let is_query = prepared.verb == Verb::Read && prepared.access.is_read_only;
            let policy = if is_query { policy.for_queries() } else { policy };
            let prepared = Cell::new(Some(prepared));
            if sql.len() > USUAL_BYTES {
                self.statements.retain(|other, _| other.len() <= USUAL_BYTES);
            }
            self.statements.insert(sql.to_owned(), Rc::new(Cached { prepared, policy }));
        }
        result
    }

    /// Whether it is a script's write with literals. Keeping many of those uses up the memory with
    /// which SQLite compiles fastest. Without the lock, each is needed again for its record.
    fn is_used_once(&mut self, prepared: &Prepared) -> bool {
        self.hooks.policy.get().scope == Scope::Script
            && prepared.verb == Verb::Change
            && prepared.parameters.is_empty()
            && self.native.as_mut().is_none_or(Native::has_lock)
    }

    /// The place of `sql` in the cache, if it has one for the current policy.
    pub(super) fn cached(&mut self, sql: &str) -> Option<Rc<Cached>> {
        let policy = self.hooks.policy.get();
        // Comparing with the most recent text is cheaper than hashing.
        let cached = match self.statements.iter().next_back() {
            Some((last, cached)) if last == sql => Some(cached),
            _ => self.statements.get(sql),
        };
        cached
            .filter(|cached| cached.policy == policy || cached.policy == policy.for_queries())
            .cloned()
    }

    /// Takes the statement out of its place in the cache, or else compiles it.
    pub(super) fn prepare(&mut self, sql: &str, cached: Option<&Cached>) -> Result<Box<Prepared>> {
        match cached.and_then(|cached| cached.prepared.take()) {
            Some(prepared) => Ok(prepared),
            None => self.compile_on_current_schema(sql).map(Box::new),
        }
    }

    fn compile_on_current_schema(&mut self, sql: &str) -> Result<Prepared> {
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
        let is_shared = self.hooks.policy.get().is_shared();
        match compiled {
            // SQLite looks for a newer schema only after some errors, such as a missing table. The
            // caller of a shared connection cannot know which schema that has last seen.
            Err(error) if error.code() == ErrorCode::SQLITE_ERROR && is_shared => {
                self.check_schema()?;
                self.compile(sql)
            }
            compiled => compiled,
        }
    }

    /// This PRAGMA installs SQLite's own busy handler, which cannot be cancelled. Ours takes over
    /// its time.
    fn compile_busy_timeout(&mut self, sql: &str, pragma: &Pragma) -> Result<Prepared> {
        let known = self.hooks.busy_timeout.get();
        self.sqlite.busy_timeout(known.unwrap_or_default()).map_err(convert)?;
        let compiled = self.compile(sql);
        if compiled.is_ok() && pragma.argument.is_some() {
            let millis =
                self.sqlite.pragma_query_value(None, "busy_timeout", |row| row.get::<_, u32>(0));
            self.hooks
                .busy_timeout
                .set(millis.ok().map(|millis| Duration::from_millis(millis.into())));
        }
        // SAFETY: as in `new`.
        unsafe { self.hooks.install_busy(self.sqlite.handle()) };
        compiled
    }

    /// Makes SQLite read the schema again if another connection has changed it.
    pub(crate) fn check_schema(&self) -> Result<()> {
        self.sqlite.execute_batch(SCHEMA_PROBE).map_err(convert)
    }

    /// Whether a statement with `access` depends on a temporary object in a way that compiling does
    /// not show: it changes the main database through such a trigger, or reads no column of such a
    /// table.
    pub fn hides_temporary(&mut self, access: &Access) -> bool {
        let sql = "SELECT 1 FROM sqlite_temp_master WHERE name = ? COLLATE NOCASE";
        if self.hooks.policy.get().is_shared() {
            return false;
        }
        self.trusted(|this| {
            let exists = |name| this.sqlite.prepare_cached(sql)?.exists([name]);
            access.triggers.iter().chain(&access.tables).any(|name| exists(name) != Ok(false))
        })
    }

    /// Finds what SQL from the network may not use, which the authorizer refuses from then on.
    fn unlisted(&self) -> Result<&Unlisted> {
        if let Some(unlisted) = self.hooks.unlisted.get() {
            return Ok(unlisted);
        }
        let unlisted = Unlisted::of(&self.sqlite)?;
        Ok(self.hooks.unlisted.get_or_init(|| unlisted))
    }

    /// The equivalent of `sql` that this build of SQLite accepts, if it is a [`LimitedChange`].
    fn without_limit(&mut self, sql: &str) -> Result<Option<String>> {
        let Some(change) = LimitedChange::of(sql) else { return Ok(None) };
        self.check_schema()?;
        let key = self.trusted(|this| row_key(&this.sqlite, &change)).map_err(convert)?;
        Ok(key.and_then(|key| change.rewrite(&key)))
    }

    pub(crate) fn compile(&mut self, sql: &str) -> Result<Prepared> {
        self.compiled.count += 1;
        let is_remote = self.hooks.policy.get().is_remote();
        if is_remote {
            self.unlisted()?.check_text(sql)?;
        }
        stored_like::check(&self.sqlite, sql)?;
        let rewritten = self.without_limit(sql)?;
        let sql = rewritten.as_deref().unwrap_or(sql);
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
        if self.hooks.policy.get().scope == Scope::Query && is_write {
            Err(write_in_query())
        } else {
            Ok(prepared)
        }
    }
}

/// The columns that identify a row of the table of `change`, as SQL. A view has none.
fn row_key(
    sqlite: &rusqlite::Connection,
    change: &LimitedChange<'_>,
) -> rusqlite::Result<Option<String>> {
    let Some((schema, table)) = change.table() else { return Ok(None) };
    let sql = "SELECT name, pk > 0 FROM pragma_table_xinfo(?, ?) ORDER BY pk";
    let mut list = sqlite.prepare_cached(sql)?;
    let columns = list.query_map((table, schema), |row| Ok((row.get(0)?, row.get(1)?)))?;
    let columns: Vec<(String, bool)> = columns.collect::<rusqlite::Result<_>>()?;

    // A column hides the rowid under its own name. If the table is missing, SQLite will say so.
    let is_free = |alias: &&str| !columns.iter().any(|(name, _)| name.eq_ignore_ascii_case(alias));
    let Some(rowid) = ["rowid", "_rowid_", "oid"].into_iter().find(is_free) else {
        return Ok(None);
    };
    if columns.is_empty()
        || sqlite.prepare(&format!("SELECT {rowid} FROM {}", change.target())).is_ok()
    {
        return Ok(Some(rowid.to_owned()));
    }
    let primary_key = columns.iter().filter(|(_, is_key)| *is_key).map(|(name, _)| quote(name));
    Ok(Some(Vec::from_iter(primary_key).join(", ")).filter(|key| !key.is_empty()))
}

/// Many PRAGMAs act when they are compiled, and SQLite never compiles an EXPLAIN again. The check
/// of an ALTER TABLE depends on the schema, and so does the text of a [`LimitedChange`].
fn may_cache(sql: &str, access: &Access) -> bool {
    sql.len() <= MAX_CACHED_BYTES
        && access.pragma.is_none()
        && access.altered.is_none()
        && !trusts_cached_schema(sql)
        && LimitedChange::of(sql).is_none()
}

/// Whether SQLite may answer `sql` from its cached schema, without checking that this is current.
fn trusts_cached_schema(sql: &str) -> bool {
    begins_with(sql, &["EXPLAIN"])
        || Pragma::of(sql).is_some_and(|pragma| pragma.only_inspects())
        || reads_pragma_table(sql, INSPECTING_PRAGMAS)
}

#[cfg(test)]
mod tests {
    use quorumlite_base::statement::Params;

    use super::*;
    use crate::Origin;

    #[test]
    fn only_queries_are_shared_between_the_scopes_of_a_pool() {
        let mut connection =
            Connection::open_plain(":memory:".as_ref(), Default::default()).unwrap();
        connection.run("CREATE TABLE t(a)", &Limits::none()).unwrap();
        let mut compilations = |scope, origin, sql| {
            let before = connection.compiled.count;
            connection.set_policy(scope, origin);
            let outcome = connection.execute(sql, &Params::default(), &Limits::none());
            outcome.ok().map(|_| connection.compiled.count - before)
        };
        let (query, insert) = ("SELECT a FROM t", "INSERT INTO t VALUES (1)");
        assert_eq!(compilations(Scope::Write, Origin::Application, query), Some(1));
        assert_eq!(compilations(Scope::Query, Origin::Application, query), Some(0));
        assert_eq!(compilations(Scope::Write, Origin::Application, query), Some(0));
        assert_eq!(compilations(Scope::Query, Origin::Http, query), Some(1));
        assert_eq!(compilations(Scope::Write, Origin::Application, insert), Some(1));
        assert_eq!(compilations(Scope::Query, Origin::Application, insert), None);
    }

    #[test]
    fn only_the_last_long_statement_stays_compiled() {
        let mut connection =
            Connection::open_plain(":memory:".as_ref(), Default::default()).unwrap();
        let texts = [0, USUAL_BYTES, 2 * USUAL_BYTES, MAX_CACHED_BYTES]
            .map(|bytes| format!("SELECT '{}'", "x".repeat(bytes)));
        for sql in &texts {
            connection.run(sql, &Limits::none()).unwrap();
        }
        assert_eq!(texts.map(|sql| connection.cached(&sql).is_some()), [true, false, true, false]);
    }
}
