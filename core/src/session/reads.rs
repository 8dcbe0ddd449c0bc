//! Reads of a session that need more than the statement.

use std::sync::Arc;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::Result;
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_sqlite::callbacks::Callbacks;
use quorumlite_sqlite::{Counted, Lossy, StatementInfo};

use crate::node::{Node, ReadOptions};

impl Node {
    /// Reads this node's copy; `counted` is what `last_insert_rowid()` and its like answer.
    pub(super) async fn query_for_session(
        &self,
        statement: Statement,
        counted: Counted,
        callbacks: Callbacks,
        lossy: bool,
        options: ReadOptions,
    ) -> Result<Rows> {
        let core = self.core()?;
        let read = self.begin_read(&options);
        let (deadline, kept) = (read.deadline, self.reads().token());
        let statement = Arc::new(statement);
        let calling = core.consensus.database().readers().calling_place(deadline);
        let _calling = match callbacks.is_empty() {
            true => None,
            false => Some(read.cancel.unless(calling).await?),
        };
        let work = self.read_as_new(core, &read, &options, || {
            let (statement, callbacks) = (statement.clone(), callbacks.clone());
            core.on_reader(deadline, &read.cancel, kept.clone(), move |readers, cancel, place| {
                let _lossy = lossy.then(Lossy::begin);
                readers.read_for_session(&statement, counted, &callbacks, deadline, cancel, place)
            })
        });
        let answer = read.cancel.unless(work).await;
        core.counters.read(&answer);
        let (rows, index) = answer?;
        self.has_read(index);
        Ok(rows)
    }

    /// Whether the content has foreign keys checked, as far as this node knows.
    pub(crate) fn checks_foreign_keys(&self) -> bool {
        self.core().is_ok_and(|core| {
            let database = core.consensus.database();
            // One that is behind knows nothing of now.
            database.applied_index() >= self.seen() && database.readers().checks_foreign_keys()
        })
    }

    /// What a statement takes and gives, by this node's schema.
    pub(crate) fn describe(
        &self,
        sql: String,
        callbacks: Callbacks,
    ) -> Boxed<'_, Result<StatementInfo>> {
        boxed(async move {
            let core = self.core()?;
            let options = ReadOptions::default();
            let read = self.begin_read(&options);
            let (deadline, kept) = (read.deadline, self.reads().token());
            let work = async {
                self.reach(core, &read, &options).await?;
                core.on_reader(deadline, &read.cancel, kept, move |readers, cancel, _place| {
                    readers.describe(&sql, &callbacks, deadline, cancel)
                })
                .await
            };
            read.cancel.unless(work).await
        })
    }
}
