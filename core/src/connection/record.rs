//! [`Record`]: the statements of a transaction that runs without the write lock.
//!
//! Its writes stay private to its connection. They take effect when the statements run again with
//! the same results: on the leader, or here once the transaction has taken the lock.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use quorumlite_base::env;
use quorumlite_base::error::{ErrorKind, Result};
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::statement::{Params, Rows, Statement};
use quorumlite_sqlite::{
    Access, AttachedUse, Connection, Control, Digest, Limits, Observed, Outcome, Schema, Step,
    digest_error,
};
use quorumlite_vfs::{CONDITIONS_TABLE, with_recorded};

use super::result::{Counts, TransactionResult};

/// Takes the rows of a large result in batches.
pub(crate) type Sink<'a> = Option<&'a mut dyn FnMut(Rows) -> Result<()>>;

#[derive(Default)]
pub(super) struct Record {
    entries: Vec<Entry>,
    /// The name of each open savepoint, and how many entries preceded it.
    savepoints: Vec<(String, usize)>,
    /// The size of the statements and their steps, in bytes.
    pub(super) bytes: usize,
    pub(super) has_writes: bool,
    /// A statement may set `last_insert_rowid()` when it runs again.
    pub(super) may_set_rowid: bool,
    pub(super) changes_schema: bool,
    /// A statement combines the database's tables with temporary or attached ones, so the leader
    /// cannot run it.
    pub(super) needs_connection: bool,
    is_on_device: bool,
    /// It will commit to the outbox.
    is_offline: bool,
    /// The last SQL that has kept the rules of offline writes, and whether it chooses a hidden key.
    checked: Option<(String, bool)>,
    /// The last write of a device, with its own settings and those with which it runs.
    adapted: Option<(String, ConnectionSettings, ConnectionSettings)>,
}

struct Entry {
    statement: Statement,
    step: Step,
    counts: Option<Arc<Counts>>,
    /// It concerns only this connection.
    is_local: bool,
    /// It is one of our savepoints.
    is_own: bool,
}

impl Record {
    pub(super) fn new(is_on_device: bool, is_offline: bool) -> Record {
        Record { is_on_device, is_offline, ..Record::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Runs `statement`, and adds it.
    pub(super) fn run(
        &mut self,
        connection: &mut Connection,
        mut statement: Statement,
        access: &Access,
        limits: &Limits,
        sink: Sink<'_>,
    ) -> Result<TransactionResult> {
        let may_be_no_op = access.writes_main() && access.tables.is_empty();
        let existing = may_be_no_op.then(|| connection.find_existing(&statement, limits));
        let is_no_op = match existing.flatten() {
            // The object may have been dropped since the snapshot, which only the leader can tell.
            // But a device starts offline, and may not change the schema.
            Some(Schema::Stored) => self.is_on_device,
            Some(Schema::Temporary) => true,
            None => false,
        };
        let is_local_pragma = access
            .pragma
            .as_ref()
            .is_some_and(|pragma| !pragma.is_stored() && pragma.name != "defer_foreign_keys");
        let is_only_temporary = access.uses_temporary && !access.writes_main();
        let attached = connection.attached_use(&statement.sql, access);
        let is_only_attached = attached == AttachedUse::Alone;
        let is_local = is_no_op || is_only_temporary || is_only_attached || is_local_pragma;
        let is_offline_write = self.is_offline && (self.has_writes || access.writes_main());
        let hides_key =
            is_offline_write && self.check_offline(connection, &statement.sql, limits)?;
        let own_settings = statement.settings;
        if self.is_on_device && access.writes_main() {
            statement.settings = self.settings_for_device(connection, &statement, limits)?;
            connection.configure(statement.settings)?;
        }
        let now = env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
        let timestamp_us = now.as_micros() as i64;
        let seed = env::random::u64().unwrap_or_default();
        let mut digest = Digest::new(&statement.sql);
        let old_rowid = connection.last_insert_rowid();
        let mut outcome = with_recorded(timestamp_us, seed, || {
            let mut sink = sink.map(|sink| {
                |rows: Rows| {
                    digest.add(&rows);
                    sink(rows)
                }
            });
            connection.execute_into(
                &statement.sql,
                &statement.params,
                limits,
                sink.as_mut().map(|sink| sink as _),
            )
        });
        if statement.settings != own_settings {
            connection.configure(own_settings)?;
        }
        if hides_key {
            connection.clear_last_insert_rowid();
            outcome = outcome.map(|outcome| Outcome { last_insert_rowid: 0, ..outcome });
        }
        let seen = match &outcome {
            Ok(_) if is_no_op || is_local && access.pragma.is_some() => Observed::default(),
            Ok(outcome) => {
                Observed { rows: Some(digest.finish(&outcome.rows)), ..Observed::default() }
            }
            Err(error) if matches!(error.kind(), ErrorKind::Sql | ErrorKind::Constraint) => {
                Observed { error: Some(digest_error(error)), ..Observed::default() }
            }
            Err(error) => return Err(error.clone()),
        };
        let is_settled = is_local || access.is_read_only;
        let result = outcome.map(|outcome| TransactionResult::recorded(outcome, is_settled));
        // A failed write counts too. Under FAIL it keeps its earlier rows, and SQLite has no
        // counter that includes those of its triggers.
        if access.writes_main() && !is_local {
            self.has_writes = true;
            self.may_set_rowid |= result.is_ok() || connection.last_insert_rowid() != old_rowid;
        }
        self.changes_schema |= access.changes_schema;
        self.needs_connection |= access.uses_temporary
            && (access.writes_main() || !access.tables.is_empty())
            || connection.hides_temporary(access);
        self.needs_connection |= attached == AttachedUse::Combined;
        let step =
            Step { timestamp_us, seed, seen, tables: access.tables.iter().cloned().collect() };
        let counts = result.as_ref().ok().and_then(|result| result.counts.clone());
        self.push(Entry { statement, step, counts, is_local, is_own: false });
        result
    }

    /// See [`Connection::check_offline_statement`]. A batch often runs one statement for many rows.
    fn check_offline(
        &mut self,
        connection: &mut Connection,
        sql: &str,
        limits: &Limits,
    ) -> Result<bool> {
        if let Some((_, hides_key)) = self.checked.as_ref().filter(|(checked, _)| checked == sql) {
            return Ok(*hides_key);
        }
        let hides_key = connection.check_offline_statement(sql, limits)?;
        self.checked = Some((sql.to_owned(), hides_key));
        Ok(hides_key)
    }

    /// The settings with which the leader will run `statement`, which must do the same here.
    fn settings_for_device(
        &mut self,
        connection: &mut Connection,
        statement: &Statement,
        limits: &Limits,
    ) -> Result<ConnectionSettings> {
        let Statement { sql, settings: own, .. } = statement;
        if let Some((_, _, settings)) =
            self.adapted.as_ref().filter(|it| it.0 == *sql && it.1 == *own)
        {
            return Ok(*settings);
        }
        let settings = connection.settings_for_device(statement, self.is_offline, limits)?;
        self.adapted = Some((sql.clone(), *own, settings));
        Ok(settings)
    }

    /// Adds a statement of our own, which has run already and has no result to compare.
    pub(super) fn add_own(&mut self, sql: &str, params: Params) {
        self.push(Entry {
            statement: Statement::new(sql, params),
            step: Step::default(),
            counts: None,
            is_local: false,
            is_own: true,
        });
    }

    /// Follows a statement about a savepoint. Conditions that are rolled back must not be checked
    /// again.
    pub(super) fn note(&mut self, control: &Control) {
        let find = |name: &String| self.savepoints.iter().rposition(|(its, _)| its == name);
        match control {
            Control::Savepoint(name) => self.savepoints.push((name.clone(), self.entries.len())),
            Control::Release(name) => {
                let Some(at) = find(name) else { return };
                self.savepoints.truncate(at);
            }
            Control::RollbackTo(name) => {
                let Some(at) = find(name) else { return };
                self.savepoints.truncate(at + 1);
                let is_condition = |entry: &mut Entry| entry.step.tables == [CONDITIONS_TABLE];
                let removed = self.entries.extract_if(self.savepoints[at].1.., is_condition);
                for counts in removed.filter_map(|entry| entry.counts) {
                    let (rows_affected, last_insert_rowid) = counts.peek();
                    counts.settle(rows_affected, last_insert_rowid);
                }
            }
            _ => {}
        }
    }

    fn push(&mut self, entry: Entry) {
        self.bytes += entry.statement.size() + entry.step.size();
        self.entries.push(entry);
    }

    /// Runs everything again in the open transaction of `connection`.
    ///
    /// # Errors
    /// `CONFLICT`.
    pub(super) fn replay(self, connection: &mut Connection, limits: &Limits) -> Result<()> {
        let settings = connection.settings();
        for (number, mut entry) in (1..).zip(self.entries) {
            connection.configure(entry.statement.settings.or(settings))?;
            if let Some(counts) = &entry.counts {
                counts.add_to(&mut entry.step.seen);
            }
            let replay = |connection: &mut Connection| {
                entry.step.replay(connection, number, &entry.statement, limits)
            };
            let outcome =
                if entry.is_own { connection.trusted(replay) } else { replay(connection) }?;
            if let Some(counts) = &entry.counts {
                counts.settle(outcome.rows_affected, outcome.last_insert_rowid);
            }
        }
        connection.configure(settings)
    }

    /// What the leader must run, and the counters that each of its results settles.
    pub(super) fn into_request(self) -> (Vec<Statement>, Vec<Step>, Vec<Option<Arc<Counts>>>) {
        let part = |mut entry: Entry| {
            if let Some(counts) = &entry.counts {
                counts.add_to(&mut entry.step.seen);
            }
            (entry.statement, entry.step, entry.counts)
        };
        self.entries.into_iter().filter(|entry| !entry.is_local).map(part).collect()
    }
}
