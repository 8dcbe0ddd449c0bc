//! Runs statements, and reads their rows at once or in batches.

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::{ExecuteResult, Params, Rows, Statement};
use quorumlite_base::value::Value;

use super::{Connection, Limits};
use crate::bind::{bind, bind_as};
use crate::hooks::timed_out;
use crate::prepared::{Binding, Prepared};
use crate::sql::{Verb, dropped_table};

/// A batch ends with the row that reaches one of these.
const BATCH_ROWS: usize = 1000;
const BATCH_BYTES: usize = 1 << 20;
/// This many rows of [`Connection::execute_many`] share the cost of a call, and its limit on memory.
const ROWS_PER_CALL: usize = 64;

/// The result of one statement.
#[derive(Debug, Default)]
pub struct Outcome {
    pub rows: Rows,
    /// The memory of `rows`, in bytes.
    pub bytes: usize,
    /// `sqlite3_changes()` for INSERT, UPDATE and DELETE, and otherwise 0.
    pub rows_affected: u64,
    /// What `sqlite3_total_changes()` counts in addition.
    pub indirect_changes: u64,
    /// The rowid of the last row that the statement has inserted, or 0.
    pub last_insert_rowid: i64,
}

impl From<Outcome> for ExecuteResult {
    /// Its index is 0.
    fn from(outcome: Outcome) -> ExecuteResult {
        let Outcome { rows, rows_affected, indirect_changes, last_insert_rowid, .. } = outcome;
        ExecuteResult {
            rows,
            rows_affected,
            indirect_changes,
            last_insert_rowid,
            index: 0,
            outbox_id: None,
        }
    }
}

/// Identifies a query that is open on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor(u64);

/// How much of a result to read.
#[derive(Clone, Copy)]
enum Extent {
    /// All of it, which fails beyond [`Limits::max_bytes`].
    All,
    /// The same for a statement that may have an effect. A query ends after one row.
    FirstRow,
    Batch,
}

/// Rows that follow each other in a result.
struct Part {
    rows: Rows,
    /// Their memory.
    bytes: usize,
    is_last: bool,
}

impl Connection {
    /// Runs one statement to its end.
    ///
    /// # Errors
    /// SQLite's, the policy's, `TIMEOUT`, `BUSY_RESULT_TOO_LARGE`, and those of the node.
    pub fn execute(&mut self, sql: &str, params: &Params, limits: &Limits) -> Result<Outcome> {
        self.execute_into(sql, params, limits, None)
    }

    /// As [`Connection::execute`]. If there is a `sink`, it gets the rows in batches as they fill
    /// up, and only the last ones are returned.
    pub fn execute_into(
        &mut self,
        sql: &str,
        params: &Params,
        limits: &Limits,
        sink: Option<&mut dyn FnMut(Rows) -> Result<()>>,
    ) -> Result<Outcome> {
        let extent = if sink.is_some() { Extent::Batch } else { Extent::All };
        self.execute_to(extent, sql, params, limits, sink)
    }

    fn execute_to(
        &mut self,
        extent: Extent,
        sql: &str,
        params: &Params,
        limits: &Limits,
        mut sink: Option<&mut dyn FnMut(Rows) -> Result<()>>,
    ) -> Result<Outcome> {
        self.rebuilds.check(&self.sqlite, sql).inspect_err(|_| _ = self.roll_back())?;
        let generation = self.generation;
        let outcome = self.call(limits, |this| {
            this.with_prepared(sql, |this, prepared| {
                // SAFETY: `with_prepared` resets the statement, or drops it.
                let old_total = unsafe { this.start(prepared, params) }?;
                let mut part = read_rows(prepared, limits, extent)?;
                while !part.is_last
                    && let Some(sink) = &mut sink
                {
                    sink(part.rows)?;
                    part = read_rows(prepared, limits, extent)?;
                }
                let only_uses_rows =
                    prepared.verb != Verb::Other && prepared.access.pragma.is_none();
                this.generation = generation.filter(|_| only_uses_rows);
                Ok(this.outcome(prepared.verb, part, old_total))
            })
        })?;
        // The implicit DELETE of a DROP TABLE counts its own rows as `changes()`.
        if outcome.rows_affected == 0
            && outcome.indirect_changes > self.changes()
            && let Some(table) = dropped_table(sql)
            && self.has_children(&table, limits)?
        {
            self.rebuilds.note_cascade(table).inspect_err(|_| _ = self.roll_back())?;
        }
        Ok(outcome)
    }

    /// As [`Connection::execute`], but a statement that only reads stops at its first row.
    pub fn execute_to_first_row(
        &mut self,
        sql: &str,
        params: &Params,
        limits: &Limits,
    ) -> Result<Outcome> {
        self.execute_to(Extent::FirstRow, sql, params, limits, None)
    }

    /// Runs `sql`, which must be a [`Verb::Change`], with each of `rows`, and gives each outcome to
    /// `each`. [`Limits::max_bytes`] applies to their sum.
    ///
    /// # Errors
    /// As [`Connection::execute`], for the first row without an outcome.
    pub fn execute_many<'a>(
        &mut self,
        sql: &str,
        rows: impl IntoIterator<Item = &'a Params>,
        limits: &Limits,
        mut each: impl FnMut(Outcome),
    ) -> Result<()> {
        let mut rows = rows.into_iter().peekable();
        let mut left = limits.clone();
        let generation = self.generation;
        while rows.peek().is_some() {
            self.rebuilds.check(&self.sqlite, sql).inspect_err(|_| _ = self.roll_back())?;
            let run_some = |this: &mut Connection, prepared: &mut Prepared| {
                for params in rows.by_ref().take(ROWS_PER_CALL) {
                    // An interruption would end the whole transaction.
                    if env::now() >= limits.deadline {
                        return Err(timed_out());
                    }
                    // SAFETY: all rows outlast `with_prepared`, which resets the statement or drops it.
                    let old_total = unsafe { this.start(prepared, params) }?;
                    let part = read_rows(prepared, &left, Extent::All)?;
                    left.max_bytes = left.max_bytes.saturating_sub(part.bytes);
                    each(this.outcome(prepared.verb, part, old_total));
                    prepared.rewind();
                }
                Ok(())
            };
            self.call(limits, |this| this.with_prepared(sql, run_some))?;
        }
        self.generation = generation;
        Ok(())
    }

    /// Binds `params`, and returns `total_changes()` for [`Connection::outcome`].
    ///
    /// # Safety
    /// As [`Prepared::bind`] in place.
    unsafe fn start(&self, prepared: &mut Prepared, params: &Params) -> Result<u64> {
        // SAFETY: see above.
        unsafe { bind_as(prepared, params, Binding::InPlace) }?;
        self.hooks.old_rowid.set(Some(self.sqlite.last_insert_rowid()));
        Ok(self.sqlite.total_changes())
    }

    /// Compiles `statement` and binds its parameters, without running it.
    pub fn check(&mut self, statement: &Statement, limits: &Limits) -> Result<()> {
        let Statement { sql, params, .. } = statement;
        self.call(limits, |this| this.with_prepared(sql, |_, prepared| bind(prepared, params)))
    }

    /// The outcome of a statement that has just ended. `total_changes()` was `old_total` before.
    fn outcome(&self, verb: Verb, last: Part, old_total: u64) -> Outcome {
        let all_changes = self.sqlite.total_changes().wrapping_sub(old_total);
        // Other statements change rows only as a side effect, such as those of a new virtual table.
        let has_changed = all_changes > 0 && verb == Verb::Change;
        let rows_affected = if has_changed { self.sqlite.changes() } else { 0 };
        let rowid = if rows_affected > 0 { self.sqlite.last_insert_rowid() } else { 0 };
        let has_inserted = self.hooks.old_rowid.get() != Some(rowid);
        Outcome {
            rows: last.rows,
            bytes: last.bytes,
            rows_affected,
            indirect_changes: all_changes.saturating_sub(rows_affected),
            last_insert_rowid: if has_inserted { rowid } else { 0 },
        }
    }

    /// Starts a query, whose rows [`Connection::fetch`] returns.
    pub fn open_cursor(&mut self, statement: &Statement, limits: &Limits) -> Result<Cursor> {
        let cached = self.cached(&statement.sql);
        let mut prepared =
            *self.call(limits, |this| this.prepare(&statement.sql, cached.as_deref()))?;
        bind(&mut prepared, &statement.params)?;
        self.cursor_count += 1;
        self.cursors.insert(Cursor(self.cursor_count), prepared);
        Ok(Cursor(self.cursor_count))
    }

    /// The next rows of `cursor`, and whether they are the last. The end or an error closes it.
    pub fn fetch(&mut self, cursor: Cursor, limits: &Limits) -> Result<(Rows, bool)> {
        let mut prepared = self.cursors.remove(&cursor).ok_or_else(Error::closed)?;
        let part = self.call(limits, |_| read_rows(&mut prepared, limits, Extent::Batch))?;
        if !part.is_last {
            self.cursors.insert(cursor, prepared);
        }
        Ok((part.rows, part.is_last))
    }
}

fn read_rows(prepared: &mut Prepared, limits: &Limits, extent: Extent) -> Result<Part> {
    let mut values = Vec::new();
    let mut bytes = 0;
    while let Some(row) = prepared.step(limits.is_lossy)? {
        bytes += size_of_val(&row) + size_of_val(&row[..]);
        bytes += row.iter().map(Value::size).sum::<usize>();
        values.push(row);
        match extent {
            Extent::All | Extent::FirstRow if bytes > limits.max_bytes => {
                return Err(too_large(limits.max_bytes));
            }
            Extent::FirstRow if prepared.verb == Verb::Read && prepared.access.is_read_only => {
                break;
            }
            Extent::Batch if values.len() >= BATCH_ROWS || bytes >= BATCH_BYTES => {
                return Ok(Part { rows: prepared.rows(values), bytes, is_last: false });
            }
            _ => {}
        }
    }
    let rows = prepared.rows(values);
    bytes += rows.columns().iter().map(String::len).sum::<usize>();
    Ok(Part { rows, bytes, is_last: true })
}

fn too_large(max_bytes: usize) -> Error {
    let message = format!(
        "the result is larger than {} MiB: select fewer rows or columns, or read it in batches, \
         with query_stream()",
        max_bytes as f64 / f64::from(1 << 20)
    );
    Error::new(ErrorCode::BusyResultTooLarge, message).with_retryable(false)
}
