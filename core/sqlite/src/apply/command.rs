//! [`Command`]: the atomic unit of a write, and its execution inside the writer's transaction.
//!
//! Memory use and step counts depend slightly on the connection's caches. A command near a limit is
//! therefore rolled back and run again with empty caches, which gives the same outcome on every
//! node.

use std::cell::Cell;
use std::sync::Arc;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_base::token::Device;
use rusqlite::Connection;

use crate::apply::locked::Locked;
use crate::apply::repair::Repairs;
use crate::apply::step::Step;
use crate::exec::cursor::StatementOutcome;
use crate::exec::execute::reset_connection_state;
use crate::exec::fence::Fence;
use crate::exec::plain_dml::is_plain_dml;
use crate::exec::{compile, directives, execute, foreign_keys, leases, tokens};
use crate::feeds::capture::Capture;
use crate::feeds::store::Origin;
use crate::policy::analyze;
use crate::runtime::budget::Budget;
use crate::runtime::command_context::CommandContext;
use crate::runtime::error::Failure;
use crate::runtime::internal::transaction_lost;
use crate::runtime::{command_context, internal, limits};
use crate::sql;
use crate::sql::distinct_texts;
use crate::state::active_settings::ActiveSettings;
use crate::state::keys::Key;
use crate::state::outboxes::OutboxPosition;
use crate::state::record::CommandResult;

/// Statements that are applied atomically and exactly once.
#[derive(Debug, Clone)]
pub struct Command {
    /// The ID of the sending client.
    pub client: u128,
    /// The client's sequence number. A retry has the same one.
    pub sequence: u64,
    /// The client has received the results of all lower sequence numbers.
    pub acked_below: u64,
    /// The seed of `random()`.
    pub seed: u64,
    /// The statements. On the leader they are shared with the caller.
    pub statements: Arc<[Statement]>,
    /// For an interactive transaction, one step per statement. Otherwise empty.
    pub steps: Vec<Step>,
    /// The idempotency key, if any.
    pub key: Option<Key>,
    /// Present if the command comes from a durable outbox.
    pub outbox: Option<Box<OutboxPosition>>,
    /// Present if the transaction holds the write lock.
    pub locked: Option<Box<Locked>>,
    /// The device that sent the command, as authenticated by a member.
    pub device: Option<Box<Device>>,
    /// Present if the sender may write only while it is the application's active instance.
    pub fence: Option<Fence>,
}

impl Command {
    /// Whether chunks hold further statements, which precede [`Command::statements`].
    pub(crate) fn is_chunked(&self) -> bool {
        self.locked.as_ref().is_some_and(|locked| locked.chunks > 0)
    }

    /// Configures `conn` for the first statement. Whether that changes anything depends on the
    /// connection's history, so it happens outside the budget. Later changes are the same on all nodes.
    pub(crate) fn configure(&self, conn: &Connection, stale_schema: &mut bool) -> Result<()> {
        let active = ActiveSettings::of(conn)?;
        active.set_command_foreign_keys(None);
        // These run only internal statements, and would discard the application's compiled ones.
        if leases::is_claim(&self.statements) && !self.is_chunked() {
            return Ok(());
        }
        // Savepoints have no text.
        let first = self.statements.iter().find(|statement| !statement.sql.is_empty());
        let reload_later = |_: &Connection| {
            *stale_schema = true;
            Ok(())
        };
        active
            .configure(first.map(|first| first.settings).unwrap_or_default(), reload_later)
            .map_err(Failure::into_error)
    }

    /// Whether a statement may contain `word`, ignoring case. `word` must be lower case.
    pub(crate) fn mentions(&self, word: &str) -> bool {
        self.is_chunked()
            || sql::distinct_texts(&self.statements).any(|s| sql::mentions(&s.sql, word))
    }
}

/// How one command ended.
pub(crate) enum Outcome {
    Done(CommandResult),
    /// The command rolled back the whole transaction (`INSERT OR ROLLBACK`).
    RolledBack(Verdict),
    /// The command ran without a savepoint and failed or came near a limit. It may have left
    /// changes.
    Unprotected {
        near_limit: bool,
    },
}

/// How to treat a command that rolled back its transaction in an earlier attempt.
#[derive(Debug, Clone)]
pub(crate) enum Verdict {
    /// Return this error without running the command.
    Fails(Error),
    /// The command came near a limit, so a run on a cold connection decides.
    NearLimit,
    /// The command found a corrupt index.
    Damage { repairs: Repairs, near_limit: bool },
}

impl Verdict {
    /// Merges this verdict with an earlier one for the same command.
    pub(crate) fn after(self, before: Option<Verdict>) -> Verdict {
        match (self, before) {
            (Verdict::NearLimit, Some(Verdict::Damage { repairs, .. }))
            | (
                Verdict::Damage { repairs, .. },
                Some(Verdict::NearLimit | Verdict::Damage { near_limit: true, .. }),
            ) => Verdict::Damage { repairs, near_limit: true },
            (verdict, _) => verdict,
        }
    }
}

/// A command that is about to run in the open transaction of `conn`.
pub(crate) struct CommandRun<'a> {
    pub conn: &'a Connection,
    pub capture: &'a Capture,
    pub index: u64,
    /// The command's zero-based position in its entry.
    pub slot: usize,
    pub timestamp_us: i64,
    pub command: &'a Command,
    /// A statement may call `changes()`.
    pub uses_changes: bool,
    /// There may be virtual tables.
    pub virtual_tables: bool,
    /// There may be foreign keys.
    pub references: bool,
    /// The command's budget in steps.
    pub budget: u64,
    /// See [`Verdict::Damage`].
    pub repairs: Option<&'a Repairs>,
    /// The position of the running statement.
    pub position: Cell<usize>,
}

impl CommandRun<'_> {
    /// Runs the command in a savepoint. If it comes near a limit, or is known to, the result of a
    /// run on a cold connection counts.
    pub(crate) fn protected(
        &self,
        stale_statistics: &mut bool,
        near_limit: bool,
    ) -> Result<Outcome> {
        let CommandRun { conn, command, .. } = self;
        let mut cold = near_limit;
        let result = loop {
            internal::run(conn, "SAVEPOINT quorumlite_command")?;
            // Reload after the savepoint, which flushes the pending writes of full-text indexes.
            if std::mem::take(stale_statistics) || cold {
                analyze::reload(conn)?;
            }
            let ran = self.run(cold);
            if command.mentions("defer_foreign_keys") {
                // The flag would outlive the command. It changes at parse time, so a cached
                // statement cannot reset it. Statements compiled under it lack checks, even after
                // SQLite's own rollback.
                internal::batch(conn, "PRAGMA defer_foreign_keys = OFF")?;
                conn.flush_prepared_statement_cache();
            }
            // Reset the flag before returning an error: a corrupt index reruns the command.
            let (result, near_limit) = ran?;
            if near_limit && result.is_err() && self.virtual_tables && !conn.is_autocommit() {
                // After a refused allocation in its tokenizer, FTS5 rejects everything including
                // COMMIT. Only a full rollback clears that state.
                internal::run(conn, "ROLLBACK")?;
            }
            if conn.is_autocommit() {
                return match result {
                    Err(_) if near_limit && !cold => Ok(Outcome::RolledBack(Verdict::NearLimit)),
                    Err(error) => Ok(Outcome::RolledBack(Verdict::Fails(error))),
                    Ok(_) => Err(transaction_lost()),
                };
            }
            let again = near_limit && !cold;
            let undone = result.is_err() || again;
            if undone && !InjectedBug::KeepHalfBatch.is_active() {
                compile::roll_back_to(conn, "ROLLBACK TO quorumlite_command")?;
            }
            internal::run(conn, "RELEASE quorumlite_command")?;
            let undone = undone || command.steps.iter().any(Step::is_undone);
            // Shadow tables stay marked after their virtual table is dropped, until the schema is
            // reloaded. Also, after a schema change each rollback disconnects virtual tables until
            // the transaction ends, which differs between nodes.
            let releases =
                self.virtual_tables && distinct_texts(&command.statements).any(analyze::changes);
            *stale_statistics = analyze::may_have_changed(conn, &command.statements, undone)?
                || releases
                || command.is_chunked();
            if !again {
                break result;
            }
            cold = true;
            command.configure(conn, stale_statistics)?;
        };
        Ok(Outcome::Done(result))
    }

    /// Runs a command without a savepoint.
    pub(crate) fn unprotected(&self) -> Result<Outcome> {
        let (result, near_limit) = self.run(false)?;
        match (self.conn.is_autocommit(), result) {
            (true, Err(_)) if near_limit => Ok(Outcome::RolledBack(Verdict::NearLimit)),
            (true, Err(error)) => Ok(Outcome::RolledBack(Verdict::Fails(error))),
            (true, Ok(_)) => Err(transaction_lost()),
            (false, Ok(results)) if !near_limit => Ok(Outcome::Done(Ok(results))),
            (false, _) => Ok(Outcome::Unprotected { near_limit }),
        }
    }

    /// Runs the statements up to the first failure, and reports whether they came near a limit. A
    /// `cold` run gets the whole budget, any other half of it.
    fn run(&self, cold: bool) -> Result<(CommandResult, bool)> {
        let _budget = Budget::begin(if cold { self.budget } else { self.budget / 2 }, cold);
        let result = self.capture.command(self.conn, cold, || self.run_statements())?;
        Ok((result, Budget::was_near_limit()))
    }

    fn run_statements(&self) -> Result<CommandResult> {
        let conn = self.conn;
        reset_connection_state(conn, self.uses_changes)?;
        let is_transaction = !self.command.steps.is_empty() || self.command.locked.is_some();
        let results = if is_transaction { self.replay()? } else { self.run_each()? };
        if results.is_err() {
            return Ok(results);
        }
        if self.virtual_tables {
            match compile::flush_virtual_tables(conn) {
                Ok(()) => {}
                Err(Failure::Node(error)) => return Err(error),
                Err(Failure::Statement(error)) => return Ok(Err(error)),
            }
        }
        if let Some(error) = foreign_keys::deferred_violation(conn)? {
            return Ok(Err(error));
        }
        if self.references {
            foreign_keys::reset_deferred_violations(conn)?;
        }
        Ok(results)
    }

    pub(crate) fn origin(&self) -> Origin {
        Origin { index: self.index, timestamp_us: self.timestamp_us }
    }

    /// Call this before each statement.
    pub(crate) fn before_statement(&self, position: usize) -> Result<()> {
        if self.command.is_chunked() {
            // Its indexes are rebuilt only once, at the start.
            return Ok(());
        }
        self.position.set(position);
        match self.repairs {
            Some(repairs) => repairs.before(self.conn, &self.command.statements, position),
            None => Ok(()),
        }
    }

    /// Runs `statement` if it changes a lock or a token, and the sender may do that.
    fn run_for_member(&self, statement: &Statement) -> Option<Result<StatementOutcome, Failure>> {
        let CommandRun { conn, index, timestamp_us, command, .. } = *self;
        if command.device.is_some() {
            return None;
        }
        leases::run_claim(conn, statement, index, timestamp_us).or_else(|| {
            (command.statements.len() == 1)
                .then(|| tokens::run(conn, statement, index, timestamp_us))?
        })
    }

    fn run_each(&self) -> Result<CommandResult> {
        let CommandRun { conn, index, timestamp_us, command, .. } = *self;
        let mut results = Vec::with_capacity(command.statements.len());
        let mut result_left = limits::COMMAND_RESULT_LIMIT;
        let _context = command_context::enter(CommandContext { timestamp_us, seed: command.seed });
        let all_blank = command.statements.iter().all(sql::is_blank);
        let mut last: Option<(&str, bool)> = None;
        let mut held = None;
        let is_alone = command.statements.len() == 1;
        for (i, statement) in command.statements.iter().enumerate() {
            let repeated = last.filter(|(sql, _)| *sql == statement.sql);
            if repeated.is_none() || self.repairs.is_some() {
                held = None;
            }
            self.before_statement(i)?;
            let outlives = match repeated {
                Some((_, known)) => known,
                None => !is_plain_dml(&statement.sql) && analyze::leaves_cached_state(statement),
            };
            let last = last.replace((&statement.sql, outlives));
            if !all_blank && sql::is_blank(statement) {
                results.push(ExecuteResult { index, ..ExecuteResult::default() });
                continue;
            }
            // Drop cached state, including the statistics that virtual tables read when they
            // connected. Only some nodes have connected them already.
            let outcome = match last {
                Some((_, true)) => compile::clear_caches(conn),
                _ => Ok(()),
            }
            .and_then(|()| {
                self.run_for_member(statement).unwrap_or_else(|| {
                    let run = || execute::run_reusing(conn, statement, result_left, &mut held);
                    self.capture.statement(conn, statement, self.origin(), is_alone, run)
                })
            });
            match outcome {
                Ok(o) => {
                    result_left = result_left.saturating_sub(o.result_bytes);
                    results.push(ExecuteResult {
                        rows_affected: o.rows_affected,
                        indirect_changes: o.indirect_changes,
                        last_insert_rowid: o.last_insert_rowid,
                        index,
                        rows: o.rows,
                    });
                }
                Err(Failure::Node(error)) => return Err(error),
                Err(Failure::Statement(error)) => {
                    return Ok(Err(directives::located(&command.statements, i, error)));
                }
            }
            if conn.is_autocommit() {
                return Err(transaction_lost());
            }
        }
        Ok(Ok(results))
    }
}
