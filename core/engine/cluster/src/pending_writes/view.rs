//! [`View`]: one version of a database with the pending writes on top, and [`Draft`], which computes
//! it. All calls block.
//!
//! The writes run as they will on the leader, with the same rights, time and random numbers, and
//! under the same comparison of their rows. One that fails now is left out, with those that depend
//! on it. The cluster may still accept it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_pages::Overlay;
use quorumlite_pages::proto::State;
use quorumlite_sqlite::{
    Deferred, Footprint, Limits, Origin, Pool, Pooled, Ran, Recording, Request, Scope, Step, Verb,
    WrittenRows, has_keyword, inserted_table,
};

use super::rejections::{Rejections, failed_dependency};
use crate::codec::{self, MAX_CHANGES_BYTES};
use crate::proto::{self, OutboxRecord};
use crate::replica::decided_writes::{DecidedWrites, Outcome};

/// How long a write may run again. The leader allows as much.
const REPLAY_TIME: Duration = Duration::from_secs(10);

pub(super) struct View {
    pub(super) base_version: u64,
    pub(super) overlay: Overlay,
    /// The writes that it leaves out.
    hidden: Rejections,
}

/// A view that is being changed. After an error of this node it must be dropped.
pub(super) struct Draft {
    connection: Pooled,
    origin: Origin,
    cancel: Cancel,
    pub(super) base: State,
    /// It does not continue a view, so it needs a [`Draft::replay`] of each pending write.
    pub(super) is_new: bool,
    hidden: Rejections,
    is_finished: bool,
}

impl Draft {
    /// Takes a snapshot of `database`, and continues the view `known` if it is of that version.
    pub(super) fn begin(
        pool: &Arc<Pool>,
        database: &str,
        origin: Origin,
        cancel: &Cancel,
        known: Option<View>,
    ) -> Result<Draft> {
        let mut connection = pool.take(database, Scope::Batch, origin)?;
        let mut hidden = None;
        let begun = connection.native().begin_draft(|base| match known {
            Some(view) if view.base_version == base.version => {
                hidden = Some(view.hidden);
                view.overlay
            }
            _ => Overlay::new(pool.mount().dir()),
        });
        let base = begun.inspect_err(|_| connection.discard())?;
        Ok(Draft {
            connection,
            origin,
            cancel: cancel.clone(),
            base,
            is_new: hidden.is_none(),
            hidden: hidden.unwrap_or_default(),
            is_finished: false,
        })
    }

    /// Releases the snapshot.
    pub(super) fn finish(mut self) -> Option<View> {
        let is_clean = self.connection.drop_watches().is_ok();
        let overlay = self.connection.native().end_draft()?;
        self.is_finished = is_clean;
        let hidden = std::mem::take(&mut self.hidden);
        Some(View { base_version: self.base.version, overlay, hidden })
    }

    /// Runs the pending write `record` again, unless the snapshot has its outcome.
    pub(super) fn replay(&mut self, record: OutboxRecord, decided: &DecidedWrites) -> Result<()> {
        let id = record.id();
        let OutboxRecord { statements, error, steps, clock, keys, changes, .. } = record;
        // Version 0.3 did not store which of its writes the files have, so those stay hidden.
        if clock.is_none() && steps.is_empty() && error.is_none() {
            return Ok(());
        }
        let footprint = record.footprint.as_ref();
        let is_doomed = error.is_some() || self.hidden.cause(footprint, &record.requires).is_some();
        let known =
            decided.outcome_at(id, self.base.index).or(is_doomed.then_some(Outcome::Rejected));
        if let Some(outcome) = known {
            self.hidden.add(id, footprint, outcome, None);
            return Ok(());
        }
        let statements = codec::statements_from_proto(statements)?;
        let steps = codec::steps_from_proto(steps)?;
        let deferred = codec::deferred_from_proto(clock, keys, changes)?;
        let request = self.request(&statements, &steps, &deferred, REPLAY_TIME);
        let (Ran { result, changed_keys }, _) = self.run(&request, None)?;
        if let Err(error) = &result {
            self.hidden.add(id, footprint, Outcome::Rejected, Some(error));
            return self.roll_back();
        }
        self.hidden.add(id, footprint, Outcome::Applied { changed_keys }, None);
        self.commit()
    }

    /// Runs a new write, and completes its `record` with what it has done. The inner error is the
    /// write's own. [`Draft::commit`] or [`Draft::roll_back`] must follow.
    pub(super) fn try_new(
        &mut self,
        record: &mut OutboxRecord,
        timeout: Duration,
    ) -> Result<Result<Vec<ExecuteResult>>> {
        // The checks would take what the watches read for a part of the write.
        self.connection.drop_watches()?;
        self.ignore_hidden_rowids(record)?;
        let statements = codec::statements_from_proto(record.statements.clone())?;
        let steps = codec::steps_from_proto(record.steps.clone())?;
        let deferred = codec::deferred_from_proto(record.clock, Vec::new(), None)?;
        let request = self.request(&statements, &steps, &deferred, timeout);
        let appends = match self.connection.check_offline_write(&request, &self.cancel) {
            Ok(appends) => appends,
            Err(error) => return Ok(Err(error)),
        };
        let mut recording = Recording::default();
        let (ran, rows) = self.run(&request, Some(&mut recording))?;
        let mut results = match ran.result.and_then(|it| self.keep(record, recording).map(|()| it))
        {
            Ok(results) => results,
            Err(error) => return Ok(Err(error)),
        };
        for position in appends {
            results[position].last_insert_rowid = 0;
        }
        if !record.changes_schema() {
            record.tables = self.tables_of(&statements, &rows);
        }
        Ok(Ok(results))
    }

    /// Adds the write that has just run to the view.
    pub(super) fn commit(&mut self) -> Result<()> {
        self.connection.run("COMMIT", &Limits::none()).map(drop)
    }

    pub(super) fn roll_back(&mut self) -> Result<()> {
        self.connection.roll_back()
    }

    /// Puts `recording` into `record`, unless the write must be refused.
    fn keep(&self, record: &mut OutboxRecord, recording: Recording) -> Result<()> {
        let Recording { changes, footprint, opaque_statements, .. } = recording;
        if codec::changes_to_proto(&changes.digested()).encoded_len() > MAX_CHANGES_BYTES {
            return Err(too_many_changes());
        }
        let Footprint { changed, inserted, added_to, referred, deletes } = footprint;
        let unseen = self.hidden.ids().to_vec();
        let footprint = proto::Footprint { changed, inserted, added_to, referred, deletes, unseen };
        if let Some(id) = self.hidden.inserter(&footprint) {
            return Err(failed_dependency(id));
        }
        record.changes = Some(codec::changes_to_proto(&changes));
        record.footprint = Some(footprint);
        record.opaque_statements = opaque_statements.into_iter().map(|at| at as u32).collect();
        Ok(())
    }

    fn request<'a>(
        &self,
        statements: &'a [Statement],
        steps: &'a [Step],
        deferred: &'a Deferred,
        timeout: Duration,
    ) -> Request<'a> {
        let deadline = env::now() + timeout;
        let deferred = Some(deferred);
        Request { statements, steps, origin: self.origin, deadline, deferred, writer: None }
    }

    /// The transaction may stay open, even if the write fails.
    fn run(
        &mut self,
        request: &Request<'_>,
        recording: Option<&mut Recording>,
    ) -> Result<(Ran, WrittenRows)> {
        let (mut ran, rows) = self.connection.run_alone(request, recording, &self.cancel)?;
        ran.result =
            ran.result.and_then(|it| self.connection.hide_appended_keys(&rows).map(|()| it));
        Ok((ran, rows))
    }

    /// Lets a transaction commit although a row gets another rowid, if its table is append-only or
    /// has another primary key. ORMs read that after each insert, but no offline write can name it.
    fn ignore_hidden_rowids(&mut self, record: &mut OutboxRecord) -> Result<()> {
        let mut is_hidden = false;
        let mut tables = BTreeMap::new();
        for (statement, step) in record.statements.iter().zip(&mut record.steps) {
            if let Some(table) = inserted_table(&statement.sql) {
                if !tables.contains_key(&table) {
                    tables.insert(table.clone(), self.connection.hides_rowid(&table)?);
                }
                is_hidden = tables[&table].unwrap_or(is_hidden);
            }
            if is_hidden {
                step.last_insert_rowid = None;
                if step.tables.is_empty() && has_keyword(&statement.sql, "last_insert_rowid") {
                    step.rows.clear();
                }
            }
        }
        Ok(())
    }

    /// The tables that `statements` may change whenever they run. They have just written `rows`.
    fn tables_of(&mut self, statements: &[Statement], rows: &WrittenRows) -> Vec<String> {
        let mut tables: BTreeSet<_> =
            rows.tables.iter().map(|it| it.to_ascii_lowercase()).collect();
        for run in statements.chunk_by(|earlier, later| earlier.sql == later.sql) {
            if Verb::of(&run[0].sql) != Verb::Change {
                continue;
            }
            let Ok(access) = self.connection.access(&run[0].sql, &Limits::none()) else {
                return Vec::new();
            };
            tables.extend(access.tables.iter().map(|table| table.to_ascii_lowercase()));
        }
        tables.into_iter().collect()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_finished {
            self.connection.discard();
        }
    }
}

fn too_many_changes() -> Error {
    let message = format!(
        "the keys and digests of the rows that an offline write changes are limited to {} MiB. \
         Nothing was stored: split it into several, or run it on a server",
        MAX_CHANGES_BYTES >> 20
    );
    Error::new(ErrorCode::BusyCommandTooLarge, message).with_retryable(false)
}
