//! [`TemporaryCall`]: runs statements on temporary objects atomically.

use std::collections::BTreeSet;
use std::time::Instant;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use rusqlite::{Connection, TransactionState, ffi};

use super::temporary::names::{Names, Scope};
use super::temporary::reads::proxy_reads;
use super::temporary::tables::{Content, Pages, TemporaryTables, too_large};
use crate::exec::connection::open_snapshot_reader;
use crate::exec::cursor::lossy_text;
use crate::exec::describe::{StatementInfo, describe};
use crate::exec::execute;
use crate::exec::with_callbacks::CallbackEffect;
use crate::policy::analyze;
use crate::policy::request::Role;
use crate::read::admission::ReadKind;
use crate::read::permits::Permit;
use crate::read::pool::timeout;
use crate::read::readers::{Readers, interrupted};
use crate::read::snapshot::Snapshot;
use crate::runtime::active_read::ActiveRead;
use crate::runtime::callbacks::Callbacks;
use crate::runtime::context::{CallbackScope, ChangeCounters, Purpose};
use crate::runtime::error::Failure;
use crate::runtime::internal::node_error;
use crate::runtime::stack::with_deep_stack;
use crate::runtime::{context, error, internal};
use crate::speculative::read_set::ReadSet;
use crate::sql::{Verb, is_query};
use crate::state::active_settings::ActiveSettings;
use crate::vfs::disk_full;

pub struct TemporaryCall {
    pub statements: Vec<Statement>,
    pub counted: ChangeCounters,
    pub callbacks: Callbacks,
    pub lossy: bool,
    /// The number of open savepoints; `None` outside a transaction.
    pub depth: Option<usize>,
    /// The transaction has changed the replicated schema.
    pub changed_schema: bool,
}

/// The result of a [`TemporaryCall`].
pub struct TemporaryOutcome {
    /// After an error none of the statements has an effect.
    pub results: Result<Vec<ExecuteResult>>,
    /// The error rolls back the whole transaction, as with INSERT OR ROLLBACK.
    pub ends_transaction: bool,
    /// The proxy reads of replicated tables, for the transaction to record.
    pub reads: BTreeSet<String>,
}

impl Readers {
    /// Calls `work` on a new snapshot, and once more if that is evicted. So `work` must be atomic.
    ///
    /// # Errors
    /// As [`Readers::read`].
    pub fn with_snapshot<T>(
        &self,
        deadline: Instant,
        cancel: &Cancel,
        permit: Permit,
        work: impl Fn(&Snapshot) -> Result<T>,
    ) -> Result<T> {
        let attempt = |permit| work(&self.snapshot(false, deadline, cancel, permit)?);
        let is_gone = |error: &Error| error.code() == "CONFLICT_SNAPSHOT_GONE";
        let result = match attempt(permit) {
            Err(error) if is_gone(&error) => {
                self.0.admission.queue(ReadKind::Snapshot).try_permit().map_or(Err(error), attempt)
            }
            result => result,
        };
        result.map_err(|error| match error.code() {
            "TIMEOUT" => timeout(),
            _ if is_gone(&error) => interrupted(),
            _ => error,
        })
    }
}

impl TemporaryTables {
    /// Executes `call` on `snapshot`. `written` lists the transaction's replicated writes so far.
    ///
    /// # Errors
    /// The reason why the snapshot ended. No statement has an effect then.
    pub fn run(
        &self,
        call: &TemporaryCall,
        snapshot: &Snapshot,
        written: &[Statement],
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<TemporaryOutcome> {
        self.connected(snapshot, deadline, cancel, |content, host| {
            let mut run =
                Run { call, host, written, reads: BTreeSet::new(), was_rolled_back: false };
            let results = match with_deep_stack(|| run.all(content)).map_err(error::failure)? {
                Ok(results) => Ok(results),
                Err(Failure::Statement(error)) => Err(error),
                Err(node) => return Err(node),
            };
            let is_constraint = results.as_ref().is_err_and(|e| e.kind() == ErrorKind::Constraint);
            let ends_transaction = run.was_rolled_back && is_constraint;
            Ok(TemporaryOutcome { results, ends_transaction, reads: run.reads })
        })
    }

    /// A statement's parameters and columns. For `changed_schema`, see [`TemporaryCall`].
    ///
    /// # Errors
    /// As for running it.
    pub fn describe(
        &self,
        statement: &Statement,
        callbacks: &Callbacks,
        changed_schema: bool,
        snapshot: &Snapshot,
        deadline: Instant,
        cancel: &Cancel,
    ) -> Result<StatementInfo> {
        self.connected(snapshot, deadline, cancel, |content, _| {
            check(content.names.scope(&statement.sql), &statement.sql, changed_schema)?;
            describe(connection(&content.pages)?, statement, callbacks, Role::Reader)
        })
    }

    fn connected<T>(
        &self,
        snapshot: &Snapshot,
        deadline: Instant,
        cancel: &Cancel,
        work: impl FnOnce(&mut Content, &Connection) -> Result<T, Failure>,
    ) -> Result<T> {
        snapshot.host(deadline, cancel, |shared, host, state| {
            let mut content = self.0.lock();
            if matches!(content.pages, Pages::Closed(_)) {
                shared.temporary.add(self);
            }
            content
                .connect(
                    |prepare| shared.connect_by(false, |path| open_snapshot_reader(path, prepare)),
                    host,
                    state,
                )
                .map_err(Failure::Node)?;
            let _own = context::scoped(|c| &c.on_session_connection, true);
            work(&mut content, &host.conn)
        })
    }
}

/// The state of a running call.
struct Run<'a> {
    call: &'a TemporaryCall,
    /// A connection without temporary objects.
    host: &'a Connection,
    written: &'a [Statement],
    reads: BTreeSet<String>,
    /// SQLite rolled back automatically.
    was_rolled_back: bool,
}

impl Run<'_> {
    fn all(&mut self, content: &mut Content) -> Result<Vec<ExecuteResult>, Failure> {
        let TemporaryCall { statements, depth, .. } = self.call;
        if let Some(depth) = depth
            && !statements.iter().all(|statement| Verb::of(&statement.sql) == Verb::Read)
        {
            content.mark(*depth).map_err(Failure::Statement)?;
        }
        let Pages::Open(own) = &content.pages else { return Err(Failure::Node(Error::closed())) };
        let conn = &own.conn;
        if let Some(first) = statements.first() {
            ActiveSettings::configure_reader(conn, first.settings).map_err(Failure::Node)?;
        }
        internal::batch(conn, "BEGIN").map_err(Failure::Node)?;
        let mut names = None;
        let results = self.each(conn, &content.names, &mut names).and_then(|results| {
            // The caller was already told that the call failed.
            if ActiveRead::has_ended() {
                return Err(Failure::Node(node_error("SQLITE_INTERRUPT", "interrupted")));
            }
            if conn.transaction_state(Some("main")).map_err(error::failure)?
                == TransactionState::Write
            {
                return Err(Failure::Statement(in_replicated_write()));
            }
            conn.execute_batch("COMMIT").map_err(error::failure)?;
            Ok(results)
        });
        if results.is_ok() {
            if let Some(names) = names {
                content.names = names;
            }
        } else if conn.is_autocommit() {
            self.was_rolled_back = true;
        } else if let Err(error) = internal::batch(conn, "ROLLBACK") {
            content.lose(error);
        }
        results
    }

    /// Runs the statements. Stores the new names in `changed` after a schema change.
    fn each(
        &mut self,
        conn: &Connection,
        before: &Names,
        changed: &mut Option<Names>,
    ) -> Result<Vec<ExecuteResult>, Failure> {
        let TemporaryCall { statements, lossy, counted, .. } = self.call;
        let _lossy = lossy.then(lossy_text);
        let (mut counted, mut results, mut admitted) = (*counted, Vec::new(), None);
        for (i, statement) in statements.iter().enumerate() {
            let sql = &*statement.sql;
            let located = |failure| match failure {
                Failure::Statement(error) if statements.len() > 1 => {
                    Failure::Statement(error.context(format_args!("statement {}", i + 1)))
                }
                failure => failure,
            };
            if admitted.replace(sql) != Some(sql) {
                let scope = changed.as_ref().unwrap_or(before).scope(sql);
                self.admit(conn, scope, sql).map_err(located)?;
            }
            results.push(self.one(conn, statement, &mut counted).map_err(located)?);
            if Verb::of(sql) == Verb::Other {
                (*changed, admitted) = (Some(Names::of(conn).map_err(Failure::Node)?), None);
            }
        }
        Ok(results)
    }

    /// Rejects a statement that would give a wrong result here, and records its proxy reads.
    fn admit(&mut self, conn: &Connection, scope: Scope, sql: &str) -> Result<(), Failure> {
        check(scope, sql, self.call.changed_schema)?;
        if scope == Scope::Temporary || self.call.depth.is_none() {
            return Ok(());
        }
        let found = proxy_reads(conn, sql, &self.call.callbacks)?;
        if !ReadSet::is_disjoint(self.host, &found, self.written).map_err(Failure::Node)? {
            return Err(Failure::Statement(after_replicated_write()));
        }
        self.reads.extend(found);
        Ok(())
    }

    fn one(
        &self,
        conn: &Connection,
        statement: &Statement,
        counted: &mut ChangeCounters,
    ) -> Result<ExecuteResult, Failure> {
        // SAFETY: the handle is open.
        unsafe { ffi::sqlite3_set_last_insert_rowid(conn.handle(), 0) };
        disk_full::clear();
        let _counting = counted.begin();
        let run = || execute::read(conn, statement);
        let (rows, callback_effect) =
            CallbackScope::run(conn, &self.call.callbacks, Purpose::Read, run);
        let (changes, rowid) = (conn.changes(), conn.last_insert_rowid());
        if callback_effect == CallbackEffect::Masked {
            analyze::reload(conn).map_err(Failure::Node)?;
        }
        let rows = rows.map_err(|failure| match failure {
            Failure::Statement(error) if error.code() == "SQLITE_FULL" => Failure::Statement(too_large(
                "the temporary tables of a session are kept in memory, and are limited to 64 MiB: \
                 drop some, or use an ordinary table",
            )),
            failure => failure,
        })?;
        let mut result = ExecuteResult { rows, ..ExecuteResult::default() };
        if Verb::of(&statement.sql) == Verb::Change {
            (result.rows_affected, result.last_insert_rowid) = (changes, rowid);
            counted.changes = changes;
            counted.total_changes += changes;
            if rowid != 0 {
                counted.last_insert_rowid = rowid;
            }
        }
        Ok(result)
    }
}

fn check(scope: Scope, sql: &str, changed_schema: bool) -> Result<(), Failure> {
    let error = match scope {
        Scope::Temporary => return Ok(()),
        Scope::Refused => in_replicated_write(),
        Scope::Replicated if !is_query(sql) => in_replicated_write(),
        _ if changed_schema => after_replicated_write(),
        _ => return Ok(()),
    };
    Err(Failure::Statement(error))
}

fn connection(pages: &Pages) -> Result<&Connection, Failure> {
    match pages {
        Pages::Open(own) => Ok(&own.conn),
        _ => Err(Failure::Node(Error::closed())),
    }
}

/// The error for a write that other nodes could not repeat.
fn in_replicated_write() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_TEMP_IN_WRITE",
        "a replicated write cannot read this session's temporary tables or views, or share a batch \
         with statements that use them. Read the rows first and pass them as parameters, or send \
         the statements one by one",
    )
}

/// The error for a statement that would miss its transaction's writes.
fn after_replicated_write() -> Error {
    Error::new(
        ErrorKind::Forbidden,
        "FORBIDDEN_TEMP_AFTER_WRITE",
        "a statement with temporary tables or views cannot read replicated tables or schema that \
         the open transaction may have changed: commit first, or run it before those writes",
    )
}
