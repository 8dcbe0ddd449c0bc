//! [`Capture`]: collects the changes of the running command on the write connection.
//!
//! SQLite never retracts a change that it has reported, so each kind of rollback is handled here:
//!
//! * Within a command, the caller passes a [`Mark`] to [`Capture::roll_back`].
//! * A command that fails or runs again does not reach [`Capture::store`]. The next run discards
//!   its changes.
//! * The rollback of a whole transaction also removes its records. The next transaction notices
//!   the missing [`Capture::committed`], and reads the feeds and the schema again.

use std::cell::RefCell;

use quorumlite_base::env::InjectedBug;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use rusqlite::Connection;

use crate::exec::cursor::StatementOutcome;
use crate::exec::feed_pragmas::FeedPragma;
use crate::feeds::buffer::{RECORD_BYTES, ScratchVfs};
use crate::feeds::hook::{Hook, RowChange};
use crate::feeds::operations;
use crate::feeds::recorder::Recorder;
use crate::feeds::schema::{Kind, Schema};
use crate::feeds::store::{Feed, FeedState, Origin, states};
use crate::runtime::error::{Failure, is_deterministic};
use crate::sql::begins_with;
use crate::vfs::temporary::TemporaryFiles;

#[derive(Default)]
pub(crate) struct Capture {
    /// The active feature version has feeds.
    pub is_enabled: bool,
    vfs: ScratchVfs,
    in_transaction: bool,
    /// The hook borrows this, so no borrow may be held across a write while it observes.
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    /// The hook, the feeds and the schema match the database, except for later acknowledgements.
    is_current: bool,
    hook: Hook,
    recorders: Vec<Recorder>,
    schema: Schema,
    /// The number of schema statements in this command.
    schema_changes: usize,
    /// The tables that get a reset at the end of this command. The moment at which a virtual table
    /// writes its shadow tables is not part of the replicated state.
    resets: Vec<String>,
    /// A local failure in the hook, which cannot fail the statement.
    failure: Option<Error>,
    /// The encoding of the last row, kept for its allocation.
    item: Vec<u8>,
}

/// A point within a command. The default is its start.
#[derive(Default)]
pub(crate) struct Mark {
    lengths: Vec<usize>,
    schema_changes: usize,
    resets: usize,
}

impl Capture {
    pub(crate) fn new(vfs: ScratchVfs) -> Capture {
        Capture { vfs, ..Capture::default() }
    }

    /// Call this when the connection is replaced.
    pub(crate) fn reconnected(&mut self) {
        *self = Capture::new(self.vfs);
    }

    pub(crate) fn begin_transaction(&mut self) {
        let was_rolled_back = std::mem::replace(&mut self.in_transaction, true);
        self.state.get_mut().is_current &= !was_rolled_back;
    }

    pub(crate) fn committed(&mut self) {
        self.in_transaction = false;
    }

    /// The feeds at the end of a transaction. Runs no query if there are known to be none.
    pub(crate) fn feeds(&mut self, conn: &Connection) -> Result<Vec<FeedState>> {
        let state = self.state.get_mut();
        if state.is_current && state.recorders.is_empty() { Ok(Vec::new()) } else { states(conn) }
    }

    /// Captures one run of a command. A `cold` run uses no cached state, so that the same queries
    /// precede it on every node.
    pub(crate) fn command<T>(
        &self,
        conn: &Connection,
        cold: bool,
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // A rollback can lower the feature version again, and the hook must then be removed.
        let load = || -> Result<Vec<Recorder>> {
            let feeds = if self.is_enabled { Feed::all(conn)? } else { Vec::new() };
            Ok(feeds.into_iter().map(|feed| Recorder::new(feed, self.vfs)).collect())
        };
        let hook = self.state.borrow_mut().begin_command(conn, cold, load)?;
        let result = hook.observe(conn, &|change| self.state.borrow_mut().observe(change), run);
        let failure = self.state.borrow_mut().failure.take();
        failure.map_or(result, Err)
    }

    /// Runs `statement` if it is a feed pragma. Otherwise calls `run` and records any schema change.
    /// `is_alone` says that the command has no other statement and is not a transaction.
    pub(crate) fn statement(
        &self,
        conn: &Connection,
        statement: &Statement,
        origin: Origin,
        is_alone: bool,
        run: impl FnOnce() -> Result<StatementOutcome, Failure>,
    ) -> Result<StatementOutcome, Failure> {
        if self.is_enabled
            && let Some(pragma) = FeedPragma::parse(statement)
            && !crate::runtime::context::is_from_device()
        {
            let is_acknowledgement = matches!(pragma, FeedPragma::Acknowledge(_));
            // The hook can only change between commands.
            if is_acknowledgement || is_alone {
                self.state.borrow_mut().is_current &= is_acknowledgement;
                let _temporary = (!is_acknowledgement).then(|| self.scratch_directory(conn));
                let done =
                    operations::run(conn, pragma, origin, self.vfs).map_err(Failure::Node)?;
                return done.map(|()| StatementOutcome::default()).map_err(Failure::Statement);
            }
        }
        let outcome = run()?;
        let mut state = self.state.borrow_mut();
        if !state.recorders.is_empty() && begins_with(&statement.sql, &["CREATE", "ALTER", "DROP"])
        {
            let _temporary = self.scratch_directory(conn);
            state.schema_change(conn, &statement.sql).map_err(Failure::Node)?;
        }
        Ok(outcome)
    }

    pub(crate) fn mark(&self) -> Mark {
        let state = self.state.borrow();
        let lengths = state.recorders.iter().map(|recorder| recorder.buffer.len()).collect();
        Mark { lengths, schema_changes: state.schema_changes, resets: state.resets.len() }
    }

    /// Call this after SQLite has rolled back to the point of `mark`.
    pub(crate) fn roll_back(&self, conn: &Connection, mark: &Mark) -> Result<()> {
        let mut state = self.state.borrow_mut();
        if state.discard_after(mark) {
            state.reload_schema(conn)?;
        }
        Ok(())
    }

    /// Stores the changes of the last run, which has succeeded and is final.
    pub(crate) fn store(&mut self, conn: &Connection, origin: Origin) -> Result<()> {
        if self.state.get_mut().recorders.is_empty() {
            return Ok(());
        }
        let _temporary = self.scratch_directory(conn);
        let State { recorders, schema, schema_changes, resets, .. } = self.state.get_mut();
        resets.retain(|table| schema.find(Kind::Table, table).is_some());
        resets.sort();
        let is_injected = |bug: InjectedBug| bug.is_active() && origin.index.is_multiple_of(5);
        for recorder in recorders {
            resets.iter().try_for_each(|table| recorder.reset(table))?;
            let Recorder { feed, buffer } = recorder;
            if !is_injected(InjectedBug::LoseChange) {
                feed.append(conn, buffer, origin, false)?;
            }
            if is_injected(InjectedBug::RepeatChange) {
                feed.append(conn, buffer, origin, false)?;
            }
            buffer.truncate(0);
        }
        *schema_changes = 0;
        Ok(())
    }

    /// Puts scratch files next to the database until the result is dropped.
    fn scratch_directory(&self, conn: &Connection) -> Option<TemporaryFiles> {
        self.vfs.map(|_| TemporaryFiles::of(conn))
    }
}

impl State {
    fn begin_command(
        &mut self,
        conn: &Connection,
        cold: bool,
        load: impl FnOnce() -> Result<Vec<Recorder>>,
    ) -> Result<Hook> {
        self.item.clear();
        self.item.shrink_to(RECORD_BYTES);
        if self.discard_after(&Mark::default()) || cold || !self.is_current {
            self.recorders = load()?;
            self.hook.set(conn, !self.recorders.is_empty());
            if cold || self.recorders.is_empty() {
                self.schema = Schema::default();
            }
            if !self.recorders.is_empty() {
                self.reload_schema(conn)?;
            }
            self.is_current = true;
        }
        Ok(self.hook)
    }

    /// Returns whether a schema change was among the discarded ones.
    fn discard_after(&mut self, mark: &Mark) -> bool {
        if !InjectedBug::KeepRolledBackChange.is_active() {
            for (i, recorder) in self.recorders.iter_mut().enumerate() {
                recorder.buffer.truncate(mark.lengths.get(i).copied().unwrap_or(0));
            }
        }
        self.resets.truncate(mark.resets);
        std::mem::replace(&mut self.schema_changes, mark.schema_changes) != mark.schema_changes
    }

    /// Returns the previous schema. If this fails, the transaction is rolled back.
    fn reload_schema(&mut self, conn: &Connection) -> Result<Schema> {
        let recorders = &self.recorders;
        self.schema.reload(conn, |table| recorders.iter().any(|r| r.includes(table)))
    }

    fn schema_change(&mut self, conn: &Connection, sql: &str) -> Result<()> {
        self.schema_changes += 1;
        let (old, new) = (self.reload_schema(conn)?, &self.schema);
        self.recorders.iter_mut().try_for_each(|recorder| recorder.schema_change(sql, &old, new))
    }

    fn observe(&mut self, change: &RowChange<'_>) {
        if self.failure.is_none() {
            self.failure = self.record(change).err();
        }
    }

    fn record(&mut self, change: &RowChange<'_>) -> Result<()> {
        let State { recorders, schema, resets, item, .. } = self;
        let table = change.table;
        let reset = match schema.layouts.get(table) {
            None => schema.shadows.get(table).map(String::as_str),
            Some(_) if !recorders.iter().any(|recorder| recorder.accepts(table)) => None,
            Some(layout) => match layout.encode(change, item) {
                Ok(()) => {
                    return recorders
                        .iter_mut()
                        .try_for_each(|r| r.push(table, &layout.header, item));
                }
                // No replica can read this row, and stopping all of them would not help.
                Err(error) if is_deterministic(&error) => Some(table),
                Err(error) => return Err(error),
            },
        };
        if let Some(table) = reset
            && !resets.iter().any(|known| known == table)
        {
            resets.push(table.to_owned());
        }
        Ok(())
    }
}
