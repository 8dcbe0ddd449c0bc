//! The [`Writer`]'s decisions for one command: deduplication, savepoints and cache invalidation.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use rusqlite::{Connection, ffi};

use crate::apply::command::{Command, CommandRun, Outcome, Verdict};
use crate::apply::locked;
use crate::apply::locked::Locked;
use crate::apply::repair::Repairs;
use crate::apply::step::{Step, StepKind};
use crate::apply::writer::{Writer, connection, voided};
use crate::exec::directives::{Directive, directive};
use crate::exec::feed_pragmas::{FeedPragma, is_acknowledgement};
use crate::exec::plain_dml::is_plain_dml;
use crate::exec::{compile, fence, leases, tokens};
use crate::feature_versions::{FEEDS_FEATURE_VERSION, RESILIENCE_FEATURE_VERSION};
use crate::feeds::store::Origin;
use crate::policy::analyze;
use crate::policy::modules::creates_virtual_table;
use crate::runtime::error::is_corruption;
use crate::runtime::{context, internal};
use crate::sql::{distinct_texts, is_dml, mentions};
use crate::state::dedup::Lookup;
use crate::state::meta::Applied;
use crate::state::record::{CommandResult, RequestId};
use crate::state::{dedup, keys, settings};

impl Writer {
    /// Runs one command in the open transaction, or returns its stored result.
    pub(crate) fn command(
        &mut self,
        (index, slot): (u64, usize),
        timestamp_us: i64,
        command: &Command,
        verdict: Option<&Verdict>,
        applied: &mut Applied,
    ) -> Result<Outcome> {
        // Load the settings first, as that may make a savepoint necessary.
        if self.stale_settings {
            self.load_settings()?;
        }
        command.configure(connection(&self.conn)?, &mut self.stale_statistics)?;
        let is_plain_dml = matches!(&command.statements[..], [s] if is_plain_dml(&s.sql));
        let needs_savepoint = self.needs_savepoint(command, is_plain_dml);
        let conn = connection(&self.conn)?;
        let budget =
            command.locked.as_ref().map_or(self.budget, |locked| locked.budget(self.budget));
        self.mark.allow(budget);
        let request_id = RequestId {
            client: command.client,
            sequence: command.sequence,
            acked_below: command.acked_below,
        };
        match self.dedup.lookup(&request_id) {
            Lookup::New => {}
            _ if InjectedBug::SkipDeduplication.is_active() => {}
            Lookup::Stored(position) => {
                return Ok(Outcome::Done(self.dedup.result(conn, position)?));
            }
            Lookup::Expired => return Ok(Outcome::Done(Err(dedup::expired()))),
        }
        // Not recorded, so that the device can send the command again with a renewed token.
        if let Some(device) = &command.device
            && let Some(error) = tokens::refusal(conn, device, timestamp_us)?
        {
            return Ok(Outcome::Done(Err(error)));
        }
        if let Some(outbox) = &command.outbox
            && let Some(answer) = outbox.answer(
                conn,
                index,
                command.device.as_deref(),
                command.statements.is_empty(),
            )?
        {
            return Ok(Outcome::Done(answer));
        }
        if let Some(outbox) = &command.outbox
            && applied.voided.last() == Some(&index)
            && applied.feature_version() >= RESILIENCE_FEATURE_VERSION
        {
            return Ok(Outcome::Done(Err(outbox.store_voided(conn, index, voided())?)));
        }
        if command.key.is_some() && keys::prepare(conn)? {
            // Creating the key tables changed the schema.
            self.stale_statistics = true;
        }
        let needs_savepoint = needs_savepoint || self.stale_statistics;
        let key_limits = self.dedup.limits().keys;
        if let Some(key) = &command.key
            && let Some(answer) = key.answer(conn, key_limits, timestamp_us)?
        {
            // A retry gets the same answer from the key table, except `BUSY_KEYS`. Record that, so
            // that a late duplicate is not applied.
            if answer.as_ref().is_err_and(|e| e.index().is_none()) {
                self.dedup.record(index, &request_id, &answer, false);
            }
            return Ok(Outcome::Done(answer));
        }
        // After the stored results, which a replaced instance may still ask for.
        if let Some(error) = fence::refusal(conn, command.fence)? {
            return Ok(Outcome::Done(Err(error)));
        }
        if let Some(locked) = &command.locked
            && !matches!(verdict, Some(Verdict::Fails(_)))
            && let Some(result) = self.prepare_locked(index, locked, applied)?
        {
            self.dedup.record(index, &request_id, &result, false);
            applied.note_result(index, slot, &result);
            return Ok(Outcome::Done(result));
        }
        let conn = connection(&self.conn)?;
        self.capture.is_enabled = applied.feature_version() >= FEEDS_FEATURE_VERSION;
        let _version = context::scoped(|c| &c.feature_version, applied.feature_version());
        let _device = context::scoped(|c| &c.from_device, command.device.is_some());
        let running = CommandRun {
            conn,
            capture: &self.capture,
            index,
            slot,
            timestamp_us: timestamp_us + self.pretended_skew_us(command),
            command,
            uses_changes: self.uses_changes,
            virtual_tables: self.virtual_tables,
            references: self.references,
            repairs: match verdict {
                Some(Verdict::Damage { repairs, .. }) => Some(repairs),
                _ => None,
            },
            position: Cell::new(0),
            budget,
        };
        let outcome = match verdict {
            Some(Verdict::Fails(error)) => Ok(Outcome::Done(Err(error.clone()))),
            Some(Verdict::NearLimit | Verdict::Damage { near_limit: true, .. }) => {
                running.protected(&mut self.stale_statistics, true)
            }
            None if !needs_savepoint => running.unprotected(),
            _ => running.protected(&mut self.stale_statistics, false),
        };
        let outcome = match outcome {
            Err(e) if is_corruption(&e) => {
                // A virtual table may report a checksum mismatch with this code.
                self.shared.health.check_sound()?;
                let repairs = match running.repairs {
                    None => Some(Repairs::default()),
                    Some(repairs) => repairs.with(running.position.get()),
                };
                match repairs {
                    Some(repairs) => {
                        Outcome::RolledBack(Verdict::Damage { repairs, near_limit: false })
                    }
                    // The command itself corrupts the index, on every node.
                    None if e.code() == "SQLITE_CORRUPT_INDEX" => {
                        Outcome::RolledBack(Verdict::Fails(damages_an_index()))
                    }
                    None => {
                        // SQLite accepts no writes before the rollback, and real corruption
                        // survives it.
                        if !conn.is_autocommit() {
                            internal::run(conn, "ROLLBACK")?;
                        }
                        // Check the whole file: a statement may read any page, even free ones.
                        let failed = command.statements.get(running.position.get());
                        let failed = failed.map_or("", |statement| &statement.sql);
                        if !self.integrity_cache.is_intact(conn, failed)? {
                            return Err(e);
                        }
                        Outcome::RolledBack(Verdict::Fails(spurious_corruption()))
                    }
                }
            }
            outcome => outcome?,
        };
        if let Outcome::Done(result) = &outcome {
            // FTS5 caches some table options, and a rollback does not reset them.
            let undone = result.is_err() || command.steps.iter().any(Step::is_undone);
            if undone && self.virtual_tables && !self.stale_statistics {
                self.stale_statistics = may_touch_virtual_table(conn, &command.statements)?;
            }
            self.dedup.record(index, &request_id, result, !command.steps.is_empty());
            applied.note_result(index, slot, result);
            if let Some(outbox) = &command.outbox {
                outbox.store(conn, result)?;
            }
            // A failed command leaves its key unused.
            if let (Some(key), Ok(_)) = (&command.key, result)
                && !InjectedBug::ForgetKeys.is_active()
            {
                key.store(conn, key_limits, (index, timestamp_us), result)?;
            }
            if result.is_ok() {
                self.capture.store(conn, Origin { index, timestamp_us })?;
                if let [only] = &command.statements[..]
                    && let Some(FeedPragma::Create { .. }) = FeedPragma::parse(only)
                {
                    // The first feed creates internal tables, which a rollback may remove again.
                    (self.stale_settings, self.stale_statistics) = (true, true);
                }
                self.advance_data_version((index, slot), command, applied)?;
            }
        }
        Ok(outcome)
    }

    /// Returns the result of a lock holder's command if it is refused or only stores a chunk.
    fn prepare_locked(
        &mut self,
        index: u64,
        locked: &Locked,
        applied: &Applied,
    ) -> Result<Option<CommandResult>> {
        let conn = connection(&self.conn)?;
        if let Some(error) = locked.refusal(conn, applied)? {
            return Ok(Some(Err(error)));
        }
        self.stale_settings |= locked.chunk.is_some() || locked.chunks > 0;
        if let Some(chunk) = &locked.chunk {
            self.stale_statistics |= locked.chunks == 0;
            locked.store(conn, chunk)?;
            return Ok(Some(Ok(vec![ExecuteResult { index, ..ExecuteResult::default() }])));
        }
        for number in 0..locked.chunks {
            match locked.load(connection(&self.conn)?, number)? {
                Ok((statements, _)) => {
                    self.note_side_effects(&statements);
                    self.shared.written.lock().note(index, statements.iter());
                }
                Err(error) => return Ok(Some(Err(error))),
            }
        }
        Ok(None)
    }

    /// Call this after `command` has succeeded.
    fn advance_data_version(
        &mut self,
        (index, slot): (u64, usize),
        command: &Command,
        applied: &mut Applied,
    ) -> Result<()> {
        self.changed_locks.extend(command.statements.iter().filter_map(leases::claimed));
        match &command.locked {
            Some(locked) => applied.data_version = locked.version,
            None if leases::is_claim(&command.statements) => {
                let changed = command.statements.iter().filter_map(tokens::parse);
                self.changed_tokens.extend(changed.map(|(name, _)| name.to_owned()));
                self.shared.last_claim_index.fetch_max(index, Ordering::AcqRel);
                return Ok(());
            }
            None => applied.note_write(index, slot),
        }
        // No commit can use the chunks any more, because their base version has passed.
        if self.has_chunks {
            (self.stale_settings, self.stale_statistics) = (true, true);
            locked::discard_chunks(connection(&self.conn)?)?;
        }
        Ok(())
    }

    /// A command that only changes rows and succeeds needs no savepoint. If it fails, the
    /// transaction is retried with savepoints, so no result depends on this choice.
    fn needs_savepoint(&mut self, command: &Command, is_plain_dml: bool) -> bool {
        let is_simple = is_plain_dml || self.note_side_effects(&command.statements);
        let is_plain = |step: &Step| step.act == StepKind::Run && !step.is_undone();
        let rarely_fails = match &command.locked {
            Some(locked) => locked.chunks == 0 && command.steps.iter().all(is_plain),
            // Optimistic transactions often conflict.
            None => command.steps.is_empty() && command.statements.len() == 1,
        };
        !is_simple
            || !rarely_fails
            || self.virtual_tables
            || self.stale_statistics
            || self.savepoint_countdown > 0
    }

    /// Records what `statements` may change besides rows. Returns true if there is nothing.
    fn note_side_effects(&mut self, statements: &[Statement]) -> bool {
        let texts = || distinct_texts(statements);
        self.uses_changes = self.uses_changes || texts().any(|s| mentions(&s.sql, "changes"));
        // Savepoints have no text.
        let is_simple = |s: &Statement| {
            s.sql.is_empty()
                || is_dml(&s.sql)
                || is_acknowledgement(s)
                || matches!(
                    directive(s),
                    Some(Directive::LastInsertRowid(_) | Directive::ForeignKeys(_))
                )
        };
        if texts().all(is_simple) {
            return true;
        }
        self.shared.preflight.forget();
        self.virtual_tables |= texts().any(|s| creates_virtual_table(&s.sql));
        self.stale_settings |= texts().any(settings::names_setting);
        self.references |= texts().any(|s| mentions(&s.sql, "references"));
        self.new_statistics |= texts().any(analyze::touches_statistics);
        false
    }
}

/// Whether one of `statements` may touch a virtual table. Assumed for long lists, where checking
/// costs more than it saves.
fn may_touch_virtual_table(conn: &Connection, statements: &[Statement]) -> Result<bool> {
    const MANY: usize = 16;
    let mut texts = distinct_texts(statements);
    for statement in texts.by_ref().take(MANY) {
        if compile::may_touch_virtual_table(conn, &statement.sql)? {
            return Ok(true);
        }
    }
    Ok(texts.next().is_some())
}

fn damages_an_index() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQLITE_CORRUPT_INDEX",
        "the statement was not applied because SQLite would corrupt an index: REPLACE deletes a \
         row, and a foreign key or trigger then changes the row being written. Delete that row \
         first, in a separate statement. If earlier corruption allowed a duplicate in a UNIQUE \
         column, delete the newer one first",
    )
}

/// `OP_IdxDelete` keeps an expression index entry if the replacing row has the same one. A foreign
/// key check then follows that entry to a row that does not exist yet.
fn spurious_corruption() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQLITE_CORRUPT",
        "SQLite cannot execute this statement, though the data is intact, so it has no effect: \
         it writes the key of rows that a foreign key refers to, in a table with an index on an \
         expression. Leave the key out of SET where it stays the same, or drop that index first",
    )
    .with_sqlite_code(ffi::SQLITE_CORRUPT)
}
