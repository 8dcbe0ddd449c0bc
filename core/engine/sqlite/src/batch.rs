//! Runs the writes of many callers in one transaction, so that they share a commit. Each is atomic,
//! and its failure does not affect the others.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ConflictCause, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use rusqlite::ffi;

use crate::connection::{Connection, Limits, Outcome};
use crate::deferred::{Deferred, RowLog, WrittenRows, failed_dependency};
use crate::error::{convert, deferred_violation, locate};
use crate::hooks::timed_out;
use crate::policy::{Origin, Scope};
use crate::sql::{Pragma, Verb, after_blanks, reads_counters};
use crate::step::Step;

/// The limit on the rows that one request returns, in bytes. It is below the limit of a message.
const MAX_RESULT_BYTES: usize = 16 << 20;
/// Taking the write lock counts as a wait if it lasts this long.
const LOCK_WAIT: Duration = Duration::from_millis(2);
/// SQLite has no other way to reset `changes()`.
const CHANGE_NOTHING: &str = "INSERT INTO quorumlite_conditions(name) SELECT 0 WHERE 0";

/// Statements that are applied atomically.
pub struct Request<'a> {
    pub statements: &'a [Statement],
    /// For an optimistic transaction, one for each statement. Otherwise empty.
    pub steps: &'a [Step],
    pub origin: Origin,
    pub deadline: Instant,
    /// Present if it comes from an outbox.
    pub deferred: Option<&'a Deferred>,
    pub requires: &'a [Requirement],
}

/// An earlier request of the same batch, without which a request fails.
#[derive(Clone, Copy)]
pub struct Requirement {
    /// Its position in the batch.
    pub position: usize,
    /// Its ID in the outbox.
    pub id: u64,
    /// The bits that its [`Ran::changed_keys`] must not have.
    pub keys: u64,
}

/// What a request has done.
pub struct Ran {
    pub result: Results,
    /// A bit for each of its [`Deferred::keys`] that it has not inserted.
    pub changed_keys: u64,
}

impl Ran {
    pub fn failed(error: Error) -> Ran {
        Ran { result: Err(error), changed_keys: 0 }
    }
}

impl Request<'_> {
    /// Its error if one of the `earlier` requests has not done what it requires.
    fn unmet_requirement(&self, earlier: &[Ran]) -> Option<Error> {
        let is_met = |Requirement { position, keys, .. }: &Requirement| {
            earlier[*position].result.is_ok() && earlier[*position].changed_keys & keys == 0
        };
        let unmet = self.requires.iter().find(|required| !is_met(required))?;
        Some(failed_dependency(unmet.id))
    }

    fn is_single_change(&self) -> bool {
        matches!(self.statements, [only] if Verb::of(&only.sql) == Verb::Change)
    }

    /// The SQL without consecutive repetitions. A batch often runs one statement for many rows.
    fn texts(&self) -> impl Iterator<Item = &str> {
        let runs = self.statements.chunk_by(|earlier, later| earlier.sql == later.sql);
        runs.map(|run| run[0].sql.as_str())
    }

    fn reads_counters(&self) -> bool {
        self.texts().any(reads_counters)
    }

    fn defers_foreign_keys(&self) -> bool {
        let mut pragmas = self.texts().filter_map(Pragma::compiled_by);
        pragmas.any(|pragma| pragma.name == "defer_foreign_keys")
    }
}

type Results = Result<Vec<ExecuteResult>>;

impl Connection {
    /// Takes the write lock and runs `requests` in order. `running` gets the position of the
    /// current one. The transaction stays open, and the results, whose index is 0, hold only if it
    /// commits.
    ///
    /// Requests without a result have had no effect, and belong in the next batch. If it must wait
    /// before the first request, there is no result at all, and the lock is kept: meanwhile some
    /// callers may have given up, and others arrived. The caller must choose the requests again at
    /// once, or roll back.
    ///
    /// If a timeout of the first request has ended the transaction, that is the only result, and no
    /// transaction is open. Its caller has no time left to wait for the lock again.
    ///
    /// # Errors
    /// `Busy` if the lock is not free by the earliest deadline; a failure of this node. Nothing has
    /// been done then.
    pub fn run_batch(
        &mut self,
        mut requests: &[Request<'_>],
        cancel: &Cancel,
        running: &AtomicUsize,
    ) -> Result<Vec<Ran>> {
        // The error of the first request, if that has rolled the whole transaction back.
        let mut first = None;
        // Without savepoints, a failed request costs the lock. That is too much if it had to be
        // waited for.
        let mut uses_savepoints = self.in_transaction();
        let lock_deadline =
            requests.iter().map(|request| request.deadline).min().unwrap_or_else(env::now);
        'again: loop {
            if !self.in_transaction() {
                let asked = env::now();
                let cancel = cancel.clone();
                self.run("BEGIN IMMEDIATE", &Limits { lock_deadline, cancel, ..Limits::none() })?;
                if !uses_savepoints && env::since(asked) >= LOCK_WAIT {
                    return Ok(Vec::new());
                }
            }
            let mut results = Vec::from_iter(first.clone().map(Ran::failed));
            let mut bytes = 0;
            while bytes < MAX_RESULT_BYTES
                && let Some(request) = requests.get(results.len())
            {
                running.store(results.len(), Ordering::Relaxed);
                if request.deadline <= env::now() {
                    results.push(Ran::failed(timed_out()));
                    continue;
                }
                if let Some(error) = request.unmet_requirement(&results) {
                    results.push(Ran::failed(error));
                    continue;
                }
                // Most single statements succeed, and are faster without a savepoint.
                let is_protected = uses_savepoints || !request.is_single_change();
                let log = request.deferred.map(|deferred| RowLog::expecting(&deferred.keys));
                self.hooks.row_log.replace(log);
                let result = self.run_request(request, is_protected, cancel, &mut bytes);
                let changed_keys = self.hooks.row_log.take().map_or(0, |log| log.changed_keys());
                let result = match result {
                    Ok(Err(error)) if is_local(&error) || cancel.ended() => Err(error),
                    result => result,
                };
                match result.inspect_err(|_| _ = self.roll_back())? {
                    Err(error) if !self.in_transaction() && results.is_empty() => {
                        if error.kind() == ErrorKind::Timeout {
                            return Ok(vec![Ran::failed(error)]);
                        }
                        first = Some(error);
                    }
                    // Its error may be due to the earlier requests, whose effects are gone.
                    Err(_) if !self.in_transaction() => requests = &requests[..results.len()],
                    // SQLite does not undo every failed statement, such as one that violates a
                    // STRICT type.
                    Err(_) if !is_protected => self.roll_back()?,
                    result => {
                        results.push(Ran { result, changed_keys });
                        continue;
                    }
                }
                uses_savepoints = true;
                continue 'again;
            }
            return Ok(results);
        }
    }

    /// Runs `request` in a transaction of its own, and also returns the rows that it has written.
    /// After a success the transaction stays open.
    ///
    /// # Errors
    /// A failure of this node.
    pub fn run_alone(
        &mut self,
        request: &Request<'_>,
        cancel: &Cancel,
    ) -> Result<(Ran, WrittenRows)> {
        self.run("BEGIN IMMEDIATE", &Limits::new(request.deadline, cancel))?;
        let mut log = RowLog::expecting(request.deferred.map_or(&[], |deferred| &deferred.keys));
        log.rows = Some(WrittenRows::default());
        self.hooks.row_log.replace(Some(log));
        let result = self.run_request(request, false, cancel, &mut 0);
        let log = self.hooks.row_log.take().unwrap_or_default();
        if !matches!(result, Ok(Ok(_))) {
            self.roll_back()?;
        }
        match result? {
            Err(error) if is_local(&error) || cancel.ended() => Err(error),
            result => {
                let ran = Ran { result, changed_keys: log.changed_keys() };
                Ok((ran, log.rows.unwrap_or_default()))
            }
        }
    }

    /// Adds the size of the rows to `bytes`. The outer error leaves the transaction in an unknown
    /// state.
    fn run_request(
        &mut self,
        request: &Request<'_>,
        is_protected: bool,
        cancel: &Cancel,
        bytes: &mut usize,
    ) -> Result<Results> {
        let unlimited = Limits::none();
        self.rebuilds.clear();
        if self.sqlite.changes() != 0 && request.reads_counters() {
            self.run(CHANGE_NOTHING, &unlimited)?;
        }
        // SAFETY: the connection is open.
        unsafe { ffi::sqlite3_set_last_insert_rowid(self.sqlite.handle(), 0) };
        if is_protected {
            self.run("SAVEPOINT quorumlite_request", &unlimited)?;
        }
        let mut limits =
            Limits { max_bytes: MAX_RESULT_BYTES, ..Limits::new(request.deadline, cancel) };
        let mut result = self.run_statements(request, &mut limits);
        *bytes += MAX_RESULT_BYTES - limits.max_bytes;
        if result.is_ok() && self.violates_deferred() {
            result = Err(deferred_violation());
        }
        // SQLite refuses all further writes of a transaction in which it has reported corruption.
        if result.as_ref().is_err_and(|error| error.code() == ErrorCode::SQLITE_CORRUPT) {
            self.roll_back()?;
        }
        if is_protected && self.in_transaction() {
            if result.is_err() && !InjectedBug::KeepHalfBatch.is_active() {
                self.run("ROLLBACK TO quorumlite_request", &unlimited)?;
            }
            self.run("RELEASE quorumlite_request", &unlimited)?;
            if request.defers_foreign_keys() {
                self.run("PRAGMA defer_foreign_keys = OFF", &unlimited)?;
            }
        }
        self.reset_deferred_violations()?;
        Ok(result)
    }

    /// SQLite's count can become negative if a write repairs rows that were stored without foreign
    /// keys. That would fail the commit, or hide a violation by the next request.
    fn reset_deferred_violations(&mut self) -> Result<()> {
        // Compiling resets the count. Running would also expire all cached statements.
        let sql = "PRAGMA defer_foreign_keys = OFF";
        self.trusted(|this| this.sqlite.prepare(sql).map(drop)).map_err(convert)
    }

    fn run_statements(&mut self, request: &Request<'_>, limits: &mut Limits) -> Results {
        let Request { statements, steps, origin, deferred, .. } = *request;
        let clock = deferred.and_then(|deferred| deferred.clock);
        self.set_policy(if steps.is_empty() { Scope::Batch } else { Scope::Replay }, origin);
        let mut results = Vec::with_capacity(statements.len());
        let has_sql = statements.iter().any(|statement| !after_blanks(&statement.sql).is_empty());
        for (position, statement) in statements.iter().enumerate() {
            self.configure(statement.settings)?;
            let outcome = match steps.get(position) {
                Some(step) => step.replay(self, position + 1, statement, limits)?,
                None if has_sql
                    && after_blanks(&statement.sql).is_empty()
                    && statement.params.is_empty() =>
                {
                    Outcome::default()
                }
                None => {
                    let mut execute = || self.execute(&statement.sql, &statement.params, limits);
                    let outcome = match clock {
                        Some(clock) => clock.during(position, execute),
                        None => execute(),
                    };
                    outcome.map_err(|error| locate(error, position, statements.len()))?
                }
            };
            // Short statements never reach the progress handler.
            if position % 64 == 63 && env::now() >= limits.deadline {
                return Err(timed_out());
            }
            limits.max_bytes = limits.max_bytes.saturating_sub(outcome.bytes);
            let Outcome { rows, rows_affected, indirect_changes, last_insert_rowid, .. } = outcome;
            results.push(ExecuteResult {
                rows,
                rows_affected,
                indirect_changes,
                last_insert_rowid,
                ..ExecuteResult::default()
            });
        }
        Ok(results)
    }
}

/// Whether the request may succeed on another node, or on another attempt.
fn is_local(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Closed)
        && error.code() != ErrorCode::SQLITE_FULL
        || matches!(error.code(), ErrorCode::DatabaseReplaced | ErrorCode::CorruptionPages)
        || error.has_cause(ConflictCause::StaleBase)
        || error.has_cause(ConflictCause::SnapshotLost)
}
