//! Runs the writes of many callers in one transaction, so that they share a commit. Each is atomic,
//! and its failure does not affect the others.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env::{self, InjectedBug};
use quorumlite_base::error::{ConflictCause, Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use rusqlite::ffi;

use crate::audit::{Audit, Auditor};
use crate::connection::{Connection, Limits, Outcome};
use crate::deferred::{Deferred, RowLog, WrittenRows};
use crate::error::{convert, deferred_violation, locate};
use crate::hooks::timed_out;
use crate::policy::{Origin, Scope};
use crate::row_changes::Recording;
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
    /// The name of its token, which is the result of `quorumlite_writer()` in a batch.
    pub writer: Option<&'a str>,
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
    /// Whether it comes from an outbox, and has not done what it did there. Only its device knows
    /// which of its later writes may still run.
    fn stops_outbox(&self, ran: &Ran) -> bool {
        self.deferred.is_some() && (ran.result.is_err() || ran.changed_keys != 0)
    }

    /// What becomes of its rows, unless they are being recorded. `None` if it is an ordinary write
    /// of a member.
    fn audit(&self) -> Option<Audit<'_>> {
        match self.deferred.and_then(|deferred| deferred.changes.as_ref()) {
            Some(changes) => Some(Audit::Compare(changes)),
            None => (self.origin == Origin::Device).then_some(Audit::None),
        }
    }

    fn is_single_change(&self) -> bool {
        matches!(self.statements, [only] if Verb::of(&only.sql) == Verb::Change)
    }

    /// Whether it is an ordinary batch that changes rows with one statement, as `execute_many` is.
    fn repeats_one_change(&self) -> bool {
        let [first, _, ..] = self.statements else { return false };
        let is_same =
            |other: &Statement| other.sql == first.sql && other.settings == first.settings;
        self.steps.is_empty()
            && self.deferred.is_none()
            && Verb::of(&first.sql) == Verb::Change
            && self.statements.iter().all(is_same)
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
    /// Requests without a result have had no effect, and belong in the next batch. A batch ends with a
    /// write from an outbox that fails. If it must wait before the first request, there is no result at all, and the lock is kept: meanwhile some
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
            self.watching.forget_plans();
            while bytes < MAX_RESULT_BYTES
                && !results.last().is_some_and(|ran| requests[results.len() - 1].stops_outbox(ran))
                && let Some(request) = requests.get(results.len())
            {
                running.store(results.len(), Ordering::Relaxed);
                if request.deadline <= env::now() {
                    results.push(Ran::failed(timed_out()));
                    continue;
                }
                let audit = request.audit();
                if audit.is_none() {
                    self.end_watches().inspect_err(|_| _ = self.roll_back())?;
                }
                if !results.is_empty() {
                    self.reset_deferred_violations().inspect_err(|_| _ = self.roll_back())?;
                }
                self.set_writer(request.writer);
                // Most single statements succeed, and are faster without a savepoint.
                let is_protected = uses_savepoints || !request.is_single_change();
                let log = request.deferred.map(|deferred| RowLog::expecting(&deferred.keys));
                self.hooks.row_log.replace(log);
                let result = self.run_request(request, audit, is_protected, cancel, &mut bytes);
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
            self.end_watches().inspect_err(|_| _ = self.roll_back())?;
            return Ok(results);
        }
    }

    /// Commits a batch with `receipts` even if no page has changed, and returns the log index.
    pub fn commit(&mut self, receipts: Bytes) -> Result<u64> {
        self.native().attach(receipts, true);
        let mut committed = self.run("COMMIT", &Limits::none());
        // SQLite does not show whether the last request has left a negative count. It then refuses
        // to begin the commit, which is far rarer than the resets that would prevent it.
        let is_violation = |error: &Error| error.kind() == ErrorKind::Constraint;
        if committed.as_ref().is_err_and(is_violation)
            && self.in_transaction()
            && !self.violates_deferred()
        {
            let reset = self.reset_deferred_violations();
            committed = reset.and_then(|()| self.run("COMMIT", &Limits::none()));
        }
        self.native().attach(Bytes::new(), false);
        committed.inspect_err(|_| _ = self.roll_back())?;
        Ok(self.native().index())
    }

    /// Runs `request` in a transaction of its own, and also returns the rows that it has written.
    /// After a success the transaction stays open. Call [`Connection::drop_watches`] after the last.
    ///
    /// # Errors
    /// A failure of this node.
    pub fn run_alone(
        &mut self,
        request: &Request<'_>,
        recording: Option<&mut Recording>,
        cancel: &Cancel,
    ) -> Result<(Ran, WrittenRows)> {
        self.run("BEGIN IMMEDIATE", &Limits::new(request.deadline, cancel))?;
        let mut log = RowLog::expecting(request.deferred.map_or(&[], |deferred| &deferred.keys));
        log.rows = Some(WrittenRows::default());
        self.hooks.row_log.replace(Some(log));
        // Even a write without rows needs an auditor, which drops the watches before a definition.
        let audit = recording.map(Audit::Record).or(request.audit()).or(Some(Audit::None));
        let result = self.run_request(request, audit, false, cancel, &mut 0);
        let result = result.and_then(|results| self.reset_deferred_violations().map(|()| results));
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
    fn run_request<'a>(
        &mut self,
        request: &'a Request<'a>,
        audit: Option<Audit<'a>>,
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
        let mut result = self.run_statements(request, audit, &mut limits);
        if result.is_err() {
            // It may have changed the schema first.
            self.watching.forget_plans();
        }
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
        Ok(result)
    }

    /// SQLite's count can become negative if a write repairs rows that were stored without foreign
    /// keys. That would fail the commit, or hide a violation by the next request.
    fn reset_deferred_violations(&mut self) -> Result<()> {
        // Compiling resets the count. Running would also expire all cached statements.
        let sql = "PRAGMA defer_foreign_keys = OFF";
        self.trusted(|this| this.sqlite.prepare(sql).map(drop)).map_err(convert)
    }

    fn run_statements<'a>(
        &mut self,
        request: &'a Request<'a>,
        audit: Option<Audit<'a>>,
        limits: &mut Limits,
    ) -> Results {
        let Request { statements, steps, origin, .. } = *request;
        self.set_policy(if steps.is_empty() { Scope::Batch } else { Scope::Replay }, origin);
        if audit.is_none() && request.repeats_one_change() {
            return self.run_repeated(statements, limits);
        }
        let mut auditor = audit.map(|audit| Auditor::new(self, statements, steps, audit));
        let mut results = Vec::with_capacity(statements.len());
        let has_sql = statements.iter().any(|statement| !after_blanks(&statement.sql).is_empty());
        for (position, statement) in statements.iter().enumerate() {
            let is_blank = has_sql
                && steps.is_empty()
                && after_blanks(&statement.sql).is_empty()
                && statement.params.is_empty();
            let execute = |this: &mut Connection| this.run_statement(request, position, limits);
            let outcome = match &mut auditor {
                _ if is_blank => Outcome::default(),
                Some(auditor) => auditor.run(self, position, limits, execute)?,
                None => self.configure(statement.settings).and_then(|()| execute(self))?,
            };
            // Short statements never reach the progress handler.
            if position % 64 == 63 && env::now() >= limits.deadline {
                return Err(timed_out());
            }
            limits.max_bytes = limits.max_bytes.saturating_sub(outcome.bytes);
            results.push(outcome.into());
        }
        Ok(results)
    }

    /// Runs `statements`, which differ only in their parameters.
    fn run_repeated(&mut self, statements: &[Statement], limits: &mut Limits) -> Results {
        let Statement { sql, settings, .. } = &statements[0];
        self.configure(*settings)?;
        let mut results = Vec::with_capacity(statements.len());
        let mut bytes = 0;
        let rows = statements.iter().map(|statement| &statement.params);
        let ran = self.execute_many(sql, rows, limits, |outcome| {
            bytes += outcome.bytes;
            results.push(outcome.into());
        });
        limits.max_bytes = limits.max_bytes.saturating_sub(bytes);
        ran.map_err(|error| locate(error, results.len(), statements.len()))?;
        Ok(results)
    }

    fn run_statement(
        &mut self,
        request: &Request<'_>,
        position: usize,
        limits: &Limits,
    ) -> Result<Outcome> {
        let statement = &request.statements[position];
        if let Some(step) = request.steps.get(position) {
            return step.replay(self, position + 1, statement, limits);
        }
        let mut execute = || self.execute(&statement.sql, &statement.params, limits);
        let outcome = match request.deferred.and_then(|deferred| deferred.clock) {
            Some(clock) => clock.during(position, execute),
            None => execute(),
        };
        outcome.map_err(|error| locate(error, position, request.statements.len()))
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
