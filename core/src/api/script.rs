//! Runs a script statement by statement, on a connection of its own. Statements outside the
//! script's own BEGIN and COMMIT form one transaction.

use std::io::Read;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env::{self, FOREVER, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::settings::{ConnectionSetting, ConnectionSettings};
use quorumlite_cluster::backup::file::AutoDecompress;
use quorumlite_sqlite::{
    Control, Limits, Pragma, Scope, ScriptStatement, Statements, Verb, first_keyword,
    invalid_script, is_one_of, setting_of, sqlite_defaults, unfinished_script, with_parameters,
    with_sequences,
};

use crate::api::bulk;
use crate::api::script_keys::{ScriptKeys, replacing_drops};
use crate::api::session::statements::{self, is_stored_pragma};
use crate::backend::Backend;
use crate::connection::{Purpose, SharedConnection, State, TransactionMode, TransactionOptions};
use crate::options::WriteOptions;

/// The default timeout of each statement.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes of SQL that are read at a time. A shorter script never holds the write lock while it
/// is read.
const PART_BYTES: usize = 8 << 20;
/// They do not affect the content, and SQLite refuses them within a transaction.
const STORAGE_PRAGMAS: [&str; 4] = ["journal_mode", "synchronous", "temp_store", "wal_checkpoint"];

/// The result of a script.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ScriptSummary {
    /// The statements that were run, without transaction control and the PRAGMAs of the connection.
    pub statements: u64,
    /// The rows that they inserted, updated or deleted.
    pub rows_affected: u64,
    /// The log index of the last write.
    pub index: u64,
    /// The number of transactions that wrote.
    pub commands: u64,
}

impl ScriptSummary {
    /// Fails if a script that was meant to load data has run no statement.
    ///
    /// # Errors
    /// `Sql` (`SQL_EMPTY`).
    #[doc(hidden)]
    pub fn require_statements(self) -> Result<ScriptSummary> {
        if self.statements > 0 {
            return Ok(self);
        }
        let message = "there is nothing to load: the input is empty, has only comments and \
                       settings, or ends in ROLLBACK. Check the command that made it";
        Err(Error::new(ErrorCode::SqlEmpty, message))
    }
}

/// See [`Database::execute_script`](crate::Database::execute_script). `text` may be compressed with gzip.
pub(crate) fn execute_script(
    node: &Backend,
    text: impl Read + Send + 'static,
    options: WriteOptions,
) -> Boxed<'_, Result<ScriptSummary>> {
    boxed(async move {
        if options.key.is_some() {
            return Err(invalid_script(
                "a script cannot have an idempotency key, because it may consist of several writes",
            ));
        }
        let timeout = options.timeout.unwrap_or(TIMEOUT).min(FOREVER);
        // A dial-out replica may be offline, and its script may turn out to change nothing.
        let (mode, level) = if node.is_dial_out() {
            (TransactionMode::Optimistic, Consistency::Session)
        } else {
            (TransactionMode::Immediate, Consistency::Linearizable)
        };
        let settings = sqlite_defaults().with(ConnectionSetting::ForeignKeys, None);
        let purpose = Purpose::Session { scope: Scope::Script, settings, is_lossy: true };
        let options = TransactionOptions {
            consistency: Some(level),
            ..bulk::transaction_options(Some(timeout))
        };
        let connection = SharedConnection::new(node, purpose, options, 0)?;
        let mut source = Statements::new(AutoDecompress::new(Box::new(text)));
        let mut runner = Runner { timeout, mode, ..Runner::default() };
        loop {
            let commits = runner.summary.commands;
            let part;
            (part, source) = node
                .closing()
                .unless(blocking(move || Ok((read_part(&mut source), source))))
                .await
                .map_err(|error| after_commits(error, commits))?;
            let is_last = part.as_ref().is_ok_and(|(_, is_last)| *is_last);
            let run = move |state: &mut State, limits: &Limits| match part
                .and_then(|(statements, _)| runner.run_part(state, statements, is_last, limits))
            {
                Ok(()) => Ok(runner),
                Err(error) => Err(runner.fail(state, error)),
            };
            runner = connection.call(run).await.map_err(|error| after_commits(error, commits))?;
            if is_last {
                return Ok(runner.summary);
            }
        }
    })
}

/// The next statements, and whether they are the last.
fn read_part(source: &mut Statements<impl Read>) -> Result<(Vec<ScriptStatement>, bool)> {
    let mut part = Vec::new();
    let mut bytes = 0;
    while bytes < PART_BYTES {
        let Some(statement) = source.next_statement()? else { return Ok((part, true)) };
        bytes += size_of_val(&statement) + statement.sql.len();
        part.push(statement);
    }
    Ok((part, false))
}

#[derive(Default)]
struct Runner {
    timeout: Duration,
    mode: TransactionMode,
    summary: ScriptSummary,
    /// Between the script's own BEGIN and COMMIT, the summary before that.
    begun: Option<ScriptSummary>,
    has_written: bool,
    /// The settings to restore when the transaction ends.
    outer_settings: Option<ConnectionSettings>,
    /// The settings to restore after the rows of a dump.
    settings_after_rows: Option<ConnectionSettings>,
    writes_schema: bool,
    /// A `PRAGMA defer_foreign_keys` that is meant for the next transaction.
    deferral: Option<String>,
    keys: ScriptKeys,
}

impl Runner {
    fn run_part(
        &mut self,
        state: &mut State,
        part: Vec<ScriptStatement>,
        is_last: bool,
        limits: &Limits,
    ) -> Result<()> {
        let timeout = self.timeout;
        let renewed = || Limits::new(env::now() + timeout, &limits.cancel);
        let replacing = replacing_drops(&part);
        for (position, statement) in part.into_iter().enumerate() {
            state.check()?;
            self.switch_keys(state, statement.is_dumped_row)?;
            let limits = Limits { is_lossy: true, ..renewed() };
            self.run(state, &statement, replacing.contains(&position), &limits)
                .map_err(|e| e.keep_reason().context(format_args!("line {}", statement.line)))?;
        }
        if !is_last {
            return Ok(());
        }
        if self.begun.is_some() {
            return Err(unfinished_script());
        }
        state.check()?;
        self.switch_keys(state, false)?;
        self.commit(state, &renewed())
    }

    /// Keeps foreign keys off from one dumped row to the next. Each switch makes SQLite compile all
    /// statements again.
    fn switch_keys(&mut self, state: &mut State, is_dumped_row: bool) -> Result<()> {
        if is_dumped_row == self.settings_after_rows.is_some() {
            return Ok(());
        }
        let connection = state.connection()?;
        if let Some(usual) = self.settings_after_rows.take() {
            return connection.configure(usual);
        }
        self.settings_after_rows = Some(connection.settings());
        connection.configure(connection.settings().with(ConnectionSetting::ForeignKeys, false))
    }

    fn run(
        &mut self,
        state: &mut State,
        next: &ScriptStatement,
        is_replacing_drop: bool,
        limits: &Limits,
    ) -> Result<()> {
        let sql = next.sql.as_str();
        let keyword = first_keyword(sql);
        let is = |keywords: &[&str]| is_one_of(keyword, keywords);
        if is(&["BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE"]) {
            return self.control(state, sql, limits);
        } else if is(&["PRAGMA"])
            && let Some(pragma) = Pragma::of(sql)
            && !is_stored_pragma(sql)
        {
            return self.pragma(state, sql, &pragma.name, limits);
        }
        self.summary.statements += 1;
        if is(&["VACUUM", "DETACH"]) && self.begun.is_none() {
            self.commit(state, limits)?;
            return statements::execute(state, &sql.into(), self.mode, false, limits).map(drop);
        } else if Verb::of(sql) != Verb::Read || is(&["PRAGMA"]) {
            self.begin(state, limits)?;
            self.has_written = true;
        }
        let run = |state: &mut State, is_exempt: bool| {
            let settings = ConnectionSettings::default()
                .with(ConnectionSetting::ForeignKeys, is_exempt.then_some(false));
            with_sequences(sql, |sql| {
                // The rules for a device's statements, and its outbox, need the text as written.
                let statement = if state.has_lock() { with_parameters(sql) } else { sql.into() };
                state.run_into(&statement.with_settings(settings), limits, Some(&mut |_| Ok(())))
            })
        };
        let is_exempt = next.is_dumped_row
            || self.keys.exempts(state.connection()?, sql, is_replacing_drop, limits)?;
        let result = match run(state, is_exempt) {
            // Without the write lock, a parent could vanish between the check and the commit.
            Err(error) if !is_exempt && self.mode == TransactionMode::Immediate => {
                let Ok(connection) = state.connection() else { return Err(error) };
                self.keys.postpone(connection, next, error, limits)?;
                run(state, true)?
            }
            result => result?,
        };
        self.summary.rows_affected += result.peek().0;
        Ok(())
    }

    fn control(&mut self, state: &mut State, sql: &str, limits: &Limits) -> Result<()> {
        let control = state.connection()?.access(sql, limits)?.control.clone();
        match (control, self.begun.clone()) {
            (Some(Control::Begin), None) => {
                self.commit(state, limits)?;
                self.begun = Some(self.summary.clone());
                self.begin(state, limits)
            }
            (Some(Control::Commit), Some(_)) => self.commit(state, limits),
            (Some(Control::Rollback), Some(before)) => {
                self.summary = before;
                state.roll_back().and_then(|()| self.end(state))
            }
            (Some(Control::Begin), _) => {
                Err(invalid_script("cannot start a transaction within a transaction"))
            }
            (Some(Control::Commit), _) => {
                Err(invalid_script("cannot commit - no transaction is active"))
            }
            (Some(Control::Rollback), _) => {
                Err(invalid_script("cannot roll back: no transaction is active"))
            }
            _ => {
                self.begin(state, limits)?;
                statements::execute(state, &sql.into(), self.mode, false, limits).map(drop)
            }
        }
    }

    fn pragma(&mut self, state: &mut State, sql: &str, name: &str, limits: &Limits) -> Result<()> {
        if let Some((setting, is_on)) = setting_of(sql) {
            // SQLite would ignore this one after BEGIN, and a DROP would then delete child rows.
            let is_limited = setting == ConnectionSetting::ForeignKeys && self.begun.is_some();
            if setting == ConnectionSetting::ForeignKeys {
                self.keys.are_requested = is_on;
            }
            let connection = state.connection()?;
            self.outer_settings = self.outer_settings.or(is_limited.then(|| connection.settings()));
            return connection.configure(connection.settings().with(setting, is_on));
        } else if STORAGE_PRAGMAS.contains(&name) && state.transaction().is_some() {
            return Ok(());
        } else if name == "defer_foreign_keys" && self.begun.is_none() {
            self.deferral = Some(sql.to_owned());
        } else if name == "writable_schema" {
            // The leader would not run such statements.
            state.lock(limits)?;
            self.writes_schema = true;
        }
        state.run_into(&sql.into(), limits, Some(&mut |_| Ok(()))).map(drop)
    }

    fn begin(&mut self, state: &mut State, limits: &Limits) -> Result<()> {
        if state.transaction().is_some() {
            return Ok(());
        }
        state.begin(self.mode, limits)?;
        self.deferral.take().map_or(Ok(()), |sql| state.run(&sql.into(), limits).map(drop))
    }

    fn commit(&mut self, state: &mut State, limits: &Limits) -> Result<()> {
        if state.transaction().is_none() {
            return Ok(());
        } else if std::mem::take(&mut self.writes_schema) {
            state.connection()?.reload_schema(limits)?;
        }
        self.keys.check(state.connection()?, limits)?;
        let index = state.commit(limits)?;
        if self.has_written {
            self.summary.index = index;
            self.summary.commands += 1;
        }
        self.end(state)
    }

    fn end(&mut self, state: &mut State) -> Result<()> {
        self.begun = None;
        self.has_written = false;
        self.keys.end_transaction();
        self.outer_settings
            .take()
            .map_or(Ok(()), |settings| state.connection()?.configure(settings))
    }

    fn fail(&self, state: &mut State, error: Error) -> Error {
        _ = state.roll_back();
        match self.summary.commands {
            0 => error,
            _ => {
                let error = error.keep_reason().after_changes();
                error.with_advice("the transactions before it are applied")
            }
        }
    }
}

/// The error of a script that has committed `commits` transactions.
fn after_commits(error: Error, commits: u64) -> Error {
    if commits > 0 { error.after_changes() } else { error }
}
