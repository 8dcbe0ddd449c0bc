//! [`View`]: one version of a database with the pending writes on top, and [`Draft`], which computes
//! it. All calls block.
//!
//! The writes run as they will on the leader, with the same rights, time and random numbers. One
//! that fails now is left out, with those that depend on it. The cluster may still accept it. The
//! same holds for one that would show an INTEGER PRIMARY KEY which it did not have when it was added.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_pages::Overlay;
use quorumlite_pages::proto::State;
use quorumlite_sqlite::{
    Deferred, Limits, Origin, Pool, Pooled, Ran, Request, Scope, Step, Verb, WrittenRows,
    failed_dependency, has_keyword, inserted_table,
};

use super::dependencies::Dependencies;
use super::mentions::Mentions;
use super::table_keys::Rowid;
use crate::codec;
use crate::proto::{OutboxRecord, Rowids};
use crate::replica::decided_writes::{DecidedWrites, Outcome};

/// How long a write may run again. The leader allows as much.
const REPLAY_TIME: Duration = Duration::from_secs(10);

pub(super) struct View {
    pub(super) base_version: u64,
    pub(super) overlay: Overlay,
    writes: Writes,
}

/// What the writes of a view have done.
#[derive(Default)]
struct Writes {
    dependencies: Dependencies,
    /// By ID, the outcomes that differ from those when the writes were added.
    outcomes: BTreeMap<u64, Outcome>,
}

/// A view that is being changed. After an error of this node it must be dropped.
pub(super) struct Draft {
    connection: Pooled,
    origin: Origin,
    cancel: Cancel,
    pub(super) base: State,
    /// It does not continue a view, so it needs a [`Draft::replay`] of each pending write.
    pub(super) is_new: bool,
    writes: Writes,
    is_finished: bool,
}

/// A write that has run in the open transaction of a draft.
pub(super) struct Trial {
    pub(super) results: Vec<ExecuteResult>,
    mentions: Arc<Mentions>,
    rows: WrittenRows,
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
        let mut writes = None;
        let begun = connection.native().begin_draft(|base| match known {
            Some(view) if view.base_version == base.version => {
                writes = Some(view.writes);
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
            is_new: writes.is_none(),
            writes: writes.unwrap_or_default(),
            is_finished: false,
        })
    }

    /// Releases the snapshot.
    pub(super) fn finish(mut self) -> Option<View> {
        let overlay = self.connection.native().end_draft()?;
        self.is_finished = true;
        let writes = std::mem::take(&mut self.writes);
        Some(View { base_version: self.base.version, overlay, writes })
    }

    /// Runs the pending write `record` again, unless the snapshot has its outcome.
    pub(super) fn replay(&mut self, record: &OutboxRecord, decided: &DecidedWrites) -> Result<()> {
        // Version 0.3 did not store which of its writes the files have, so those stay hidden.
        if record.clock.is_none() && record.steps.is_empty() && record.error.is_none() {
            return Ok(());
        }
        let statements = codec::statements_from_proto(record.statements.clone())?;
        let mentions = Arc::new(Mentions::of(&statements));
        let decided = decided.outcome_at(record.id(), self.base.index);
        let outcome = match decided {
            Some(outcome) => outcome,
            None if record.error.is_some() || self.unmet_requirement(record).is_some() => {
                Outcome::Rejected
            }
            None => self.run_again(record, &statements, &mentions)?,
        };
        if outcome != Outcome::AS_ADDED {
            self.writes.outcomes.insert(record.id(), outcome);
        }
        // A copy of the database does not say with which keys it has a write.
        if outcome != Outcome::AS_ADDED || decided.is_some() {
            self.writes.dependencies.add_earlier_keys(&mut self.connection, record, &mentions)?;
        }
        Ok(())
    }

    fn run_again(
        &mut self,
        record: &OutboxRecord,
        statements: &[Statement],
        mentions: &Arc<Mentions>,
    ) -> Result<Outcome> {
        let steps = codec::steps_from_proto(record.steps.clone())?;
        let deferred = codec::deferred_from_proto(record.clock, record.keys.clone())?;
        let request = self.request(statements, &steps, &deferred, REPLAY_TIME);
        let (Ran { result: Ok(_), changed_keys }, mut rows) = self.run(record, &request)? else {
            return Ok(Outcome::Rejected);
        };
        if self.has_new_keys(record, &rows)? || self.hide_keys(&mut rows).is_err() {
            self.roll_back()?;
            return Ok(Outcome::Rejected);
        }
        self.commit_rows(record, mentions, &rows)?;
        Ok(Outcome::Applied { changed_keys })
    }

    /// Whether `rows` have a key that `record` did not insert when it was added. The cluster could
    /// not check a later write that uses it.
    fn has_new_keys(&mut self, record: &OutboxRecord, rows: &WrittenRows) -> Result<bool> {
        let inserted = self.writes.dependencies.inserted_rowids(&mut self.connection, rows)?;
        Ok(inserted.into_iter().any(|(table, rowids)| {
            let as_added = record.rowids.iter().find(|rowids| rowids.table == table);
            as_added.is_none_or(|known| !rowids.iter().all(|rowid| known.contains(*rowid)))
        }))
    }

    /// Gives placeholders to the new `rows` of append-only tables.
    fn hide_keys(&mut self, rows: &mut WrittenRows) -> Result<()> {
        for (table, rowids) in &mut rows.inserted {
            let keys = self.writes.dependencies.table_keys(&mut self.connection, table)?;
            if let Some(keys) = keys.filter(|keys| keys.rowid == Rowid::AppendOnly) {
                self.connection.move_to_placeholders(table, &keys.primary_key[0], rowids)?;
            }
        }
        Ok(())
    }

    /// Runs a new write, and completes its `record` with what it has done. The inner error is the
    /// write's own. Otherwise [`Draft::commit`] or [`Draft::roll_back`] must follow.
    pub(super) fn try_new(
        &mut self,
        record: &mut OutboxRecord,
        timeout: Duration,
    ) -> Result<Result<Trial>> {
        let statements = codec::statements_from_proto(record.statements.clone())?;
        let mentions = Arc::new(Mentions::of(&statements));
        self.writes.dependencies.index(&mut self.connection)?;
        self.ignore_hidden_rowids(record)?;
        let steps = codec::steps_from_proto(record.steps.clone())?;
        let deferred = codec::deferred_from_proto(record.clock, Vec::new())?;
        let request = self.request(&statements, &steps, &deferred, timeout);
        let appends = match self.connection.check_offline_write(&request, &self.cancel) {
            Ok(appends) => appends,
            Err(error) => return Ok(Err(error)),
        };
        let (ran, mut rows) = self.run(record, &request)?;
        let mut results = match ran.result.and_then(|it| self.hide_keys(&mut rows).map(|()| it)) {
            Ok(results) => results,
            Err(error) => return Ok(Err(error)),
        };
        for position in appends {
            results[position].last_insert_rowid = 0;
        }
        let required = self.writes.dependencies.find(&mentions, &rows);
        record.requires = required.requirements();
        if let Some(id) = self.unmet_requirement(record) {
            self.roll_back()?;
            return Ok(Err(failed_dependency(id)));
        }
        record.keys = self.writes.dependencies.inserted_keys(&mut self.connection, &rows)?;
        let inserted = self.writes.dependencies.inserted_rowids(&mut self.connection, &rows)?;
        record.rowids = inserted.into_iter().map(|(table, ids)| Rowids::of(table, ids)).collect();
        if !record.changes_schema() {
            record.tables = self.tables_of(&statements, &rows);
        }
        Ok(Ok(Trial { results, mentions, rows }))
    }

    /// Adds the write of `trial` to the view, once its `record` has an ID.
    pub(super) fn commit(&mut self, record: &OutboxRecord, trial: &Trial) -> Result<()> {
        self.commit_rows(record, &trial.mentions, &trial.rows)
    }

    pub(super) fn roll_back(&mut self) -> Result<()> {
        self.writes.dependencies.forget_schemas();
        self.connection.roll_back()
    }

    fn commit_rows(
        &mut self,
        record: &OutboxRecord,
        mentions: &Arc<Mentions>,
        rows: &WrittenRows,
    ) -> Result<()> {
        self.writes.dependencies.add(&mut self.connection, record, mentions, rows)?;
        self.connection.run("COMMIT", &Limits::none()).map(drop)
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
        Request { statements, steps, origin: self.origin, deadline, deferred, requires: &[] }
    }

    /// The transaction stays open if the write succeeds.
    fn run(&mut self, record: &OutboxRecord, request: &Request<'_>) -> Result<(Ran, WrittenRows)> {
        if record.changes_schema() {
            self.writes.dependencies.forget_schemas();
        }
        self.connection.run_alone(request, &self.cancel)
    }

    /// The ID of a write that has not done in this view what `record` requires of it.
    fn unmet_requirement(&self, record: &OutboxRecord) -> Option<u64> {
        let outcomes = &self.writes.outcomes;
        let unmet = record.requires.iter().find(|required| {
            outcomes.get(&required.sequence).is_some_and(|outcome| !outcome.meets(required))
        });
        unmet.map(|required| required.sequence)
    }

    /// Lets a transaction commit although a row gets another rowid, if its table is append-only or
    /// has another primary key. ORMs read that after each insert, but no offline write can name it.
    fn ignore_hidden_rowids(&mut self, record: &mut OutboxRecord) -> Result<()> {
        let mut is_hidden = false;
        for (statement, step) in record.statements.iter().zip(&mut record.steps) {
            if let Some(table) = inserted_table(&statement.sql) {
                let keys = self.writes.dependencies.table_keys(&mut self.connection, &table)?;
                is_hidden = match keys.map(|keys| keys.rowid) {
                    Some(Rowid::Hidden | Rowid::AppendOnly) => true,
                    // It leaves `last_insert_rowid()` as it is.
                    Some(Rowid::Absent) => is_hidden,
                    Some(Rowid::Key | Rowid::Implicit) | None => false,
                };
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
        let written = rows.inserted.keys().chain(rows.changed.keys());
        let mut tables: BTreeSet<_> = written.map(|table| table.to_ascii_lowercase()).collect();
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
