//! [`View`]: one version of a database with the pending writes on top, and [`Draft`], which computes
//! it. All calls block.
//!
//! The writes run as they will on the leader, with the same rights, time and random numbers. One
//! that fails now is left out, with those that depend on it. The cluster may still accept it.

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
    Limits, Origin, Pool, Pooled, Ran, Request, Scope, Verb, WrittenRows, failed_dependency,
    has_keyword, inserted_table,
};

use super::dependencies::Dependencies;
use super::mentions::Mentions;
use super::shown_keys::ShownKeys;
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

    /// Runs the pending write `record` again, unless the snapshot has its outcome. If it gets
    /// other rowids than at first, they are added to `shown`.
    pub(super) fn replay(
        &mut self,
        record: &OutboxRecord,
        decided: &DecidedWrites,
        shown: &mut ShownKeys,
    ) -> Result<()> {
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
            None => match self.run(record, &statements, REPLAY_TIME)? {
                (Ran { result: Ok(_), changed_keys }, rows) => {
                    let dependencies = &mut self.writes.dependencies;
                    let inserted = dependencies.inserted_rowids(&mut self.connection, &rows)?;
                    for (table, rowids) in inserted {
                        shown.add(record, table, rowids);
                    }
                    self.commit_rows(record, &mentions, &rows)?;
                    Outcome::Applied { changed_keys }
                }
                _ => Outcome::Rejected,
            },
        };
        if outcome != Outcome::AS_ADDED {
            self.writes.outcomes.insert(record.id(), outcome);
        }
        let shown = shown.of(record.id());
        // A copy of the database does not say with which keys it has a write.
        if outcome != Outcome::AS_ADDED || decided.is_some() || !shown.is_empty() {
            let dependencies = &mut self.writes.dependencies;
            dependencies.add_earlier_keys(&mut self.connection, record, shown, &mentions)?;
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
        self.ignore_hidden_rowids(record, &mentions)?;
        let (ran, rows) = self.run(record, &statements, timeout)?;
        let results = match ran.result {
            Ok(results) => results,
            Err(error) => return Ok(Err(error)),
        };
        let required = self.writes.dependencies.find(&mentions, &rows);
        record.requires = required.requirements();
        if let Some(id) = required.unchecked.or_else(|| self.unmet_requirement(record)) {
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

    /// The transaction stays open if the write succeeds.
    fn run(
        &mut self,
        record: &OutboxRecord,
        statements: &[Statement],
        timeout: Duration,
    ) -> Result<(Ran, WrittenRows)> {
        if record.changes_schema() {
            self.writes.dependencies.forget_schemas();
        }
        let request = Request {
            statements,
            steps: &codec::steps_from_proto(record.steps.clone())?,
            origin: self.origin,
            deadline: env::now() + timeout,
            deferred: Some(&codec::deferred_from_proto(record.clock, record.keys.clone())?),
            requires: &[],
        };
        self.connection.run_alone(&request, &self.cancel)
    }

    /// The ID of a write that has not done in this view what `record` requires of it.
    fn unmet_requirement(&self, record: &OutboxRecord) -> Option<u64> {
        let outcomes = &self.writes.outcomes;
        let unmet = record.requires.iter().find(|required| {
            outcomes.get(&required.sequence).is_some_and(|outcome| !outcome.meets(required))
        });
        unmet.map(|required| required.sequence)
    }

    /// Lets a transaction commit although a row with another primary key gets another rowid. ORMs
    /// read that after each insert, but only SQL that names the rowid can use it.
    fn ignore_hidden_rowids(
        &mut self,
        record: &mut OutboxRecord,
        mentions: &Mentions,
    ) -> Result<()> {
        if mentions.names_rowid() {
            return Ok(());
        }
        let mut is_hidden = false;
        for (statement, step) in record.statements.iter().zip(&mut record.steps) {
            if let Some(table) = inserted_table(&statement.sql) {
                let keys = self.writes.dependencies.table_keys(&mut self.connection, &table)?;
                is_hidden = match keys.map(|keys| keys.rowid) {
                    Some(Rowid::Hidden) => true,
                    // It leaves `last_insert_rowid()` as it is.
                    Some(Rowid::Absent) => is_hidden,
                    Some(Rowid::Key) | None => false,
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
