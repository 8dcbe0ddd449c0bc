//! [`Connection`]: runs the calls of a blocking connection, and holds its unfinished results.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorumlite::driver::split_at_parameters;
use quorumlite::host::Runtime;
use quorumlite::{
    Cancel, Consistency, Error, Node, ReadOptions, Result, RowStream, Session, SessionOptions,
    Statement, Value,
};

use super::limits::{Limits, may_commit};
use super::messages::{BlockingCall, DirectReply};
use crate::rows::Rows;

/// The JVM's collectors handle arrays of 512 KiB or more slowly.
const BATCH_BYTES: usize = 64 << 10;

const CASTS: &str = "SELECT CAST(?1 AS INTEGER), CAST(?1 AS REAL), CAST(?1 AS TEXT)";

/// The caller runs one call at a time. Any thread may interrupt or close.
pub(crate) struct Connection {
    runtime: &'static Runtime,
    pub(crate) node: Node,
    pub(crate) session: Session,
    /// Replaced when it is cancelled, so that an interrupt affects no later call.
    interrupt: Mutex<Cancel>,
    cursors: Mutex<BTreeMap<u64, Cursor>>,
    next_cursor: AtomicU64,
}

/// The rows of a result that the caller has yet to fetch.
struct Cursor {
    ready: std::vec::IntoIter<Vec<Value>>,
    rest: Option<RowStream>,
}

impl Connection {
    pub(crate) fn new(
        runtime: &'static Runtime,
        node: Node,
        options: SessionOptions,
    ) -> Result<Connection> {
        Ok(Connection {
            runtime,
            session: node.session(options)?,
            node,
            interrupt: Mutex::default(),
            cursors: Mutex::default(),
            next_cursor: AtomicU64::new(1),
        })
    }

    pub(crate) fn interrupt(&self) {
        let running = std::mem::take(&mut *self.interrupt.lock());
        running.cancel();
    }

    pub(crate) async fn close(&self) {
        self.cursors.lock().clear();
        self.session.close().await;
    }

    pub(crate) fn run(&self, call: BlockingCall, timeout: Option<Duration>) -> Result<DirectReply> {
        let limits = Limits {
            runtime: self.runtime,
            interrupt: self.interrupt.lock().clone(),
            deadline: timeout.and_then(|timeout| Instant::now().checked_add(timeout)),
        };
        let session = &self.session;
        Ok(match call {
            BlockingCall::Execute { statement } => {
                self.execute(Statement::new(by_index(statement.sql), statement.params), &limits)?
            }
            BlockingCall::ExecuteMany { sql, rows } => {
                let rows = rows.into_iter().map(Into::into).collect();
                let work = session.execute_many(by_index(sql), rows);
                let result = limits.wait_unless(!session.in_transaction(), work)?;
                DirectReply::Counted { count: result.rows_affected().cast_signed() }
            }
            BlockingCall::ExecuteEach { sql, rows } => {
                let sql = by_index(sql);
                let work = session.execute_batch(rows.into_iter().map(|r| Statement::new(&sql, r)));
                let results = limits.wait_unless(!session.in_transaction(), work)?;
                let counts = results.iter().map(|r| r.rows_affected().cast_signed()).collect();
                DirectReply::Counts { counts }
            }
            BlockingCall::Describe { sql } => {
                let info = limits.wait(session.describe_cached(&sql))?;
                DirectReply::Described { info: (*info).clone().into() }
            }
            BlockingCall::Fetch { cursor } => self.fetch(cursor, &limits)?,
            BlockingCall::CloseCursor { cursor } => {
                let _entered = self.runtime.enter();
                self.cursors.lock().remove(&cursor);
                DirectReply::Done
            }
            BlockingCall::Cast { value } => self.cast(value.into(), &limits)?,
        })
    }

    fn execute(&self, statement: Statement, limits: &Limits) -> Result<DirectReply> {
        let session = &self.session;
        let (mut result, rest) =
            match limits.read(|cancel| session.try_query_blocking(&statement, cancel)) {
                Ok(Some(result)) => (result, None),
                Err(error) if error.code() != "BUSY_RESULT_TOO_LARGE" => return Err(error),
                _ => limits.wait_unless(
                    may_commit(&statement.sql, session.in_transaction()),
                    session.execute_streaming(statement.sql, statement.params),
                )?,
            };
        let rows = result.take_rows();
        let head = rows.like(Vec::new());
        let cursor = Cursor { ready: rows.into_values().into_iter(), rest };
        Ok(self.batch(&head, cursor, result.rows_affected()))
    }

    /// An error ends the cursor. Only the first batch of a result names its columns.
    fn fetch(&self, key: u64, limits: &Limits) -> Result<DirectReply> {
        let _entered = self.runtime.enter();
        let mut cursor = self.cursors.lock().remove(&key).ok_or_else(Error::closed)?;
        if cursor.ready.as_slice().is_empty()
            && let Some(rest) = &cursor.rest
        {
            match limits.wait(rest.next_batch())? {
                Some(rows) => cursor.ready = rows.into_values().into_iter(),
                None => cursor.rest = None,
            }
        }
        Ok(self.batch(&quorumlite::Rows::default(), cursor, 0))
    }

    fn batch(
        &self,
        head: &quorumlite::Rows,
        mut cursor: Cursor,
        rows_affected: u64,
    ) -> DirectReply {
        let rows = Rows::pack(head, cursor.ready.by_ref(), BATCH_BYTES);
        let mut key = 0;
        if !cursor.ready.as_slice().is_empty() || cursor.rest.is_some() {
            key = self.next_cursor.fetch_add(1, Ordering::Relaxed);
            self.cursors.lock().insert(key, cursor);
        }
        let in_transaction = self.session.in_transaction();
        DirectReply::Batch { rows, cursor: key, rows_affected, in_transaction }
    }

    fn cast(&self, value: Value, limits: &Limits) -> Result<DirectReply> {
        let statement = Statement::new(CASTS, [value]);
        let options = ReadOptions { consistency: Some(Consistency::None), ..Default::default() };
        let rows = match self.node.try_query_blocking(&statement, &options)? {
            Some(rows) => rows,
            None => limits.wait(self.node.query_with(statement, options))?,
        };
        Ok(DirectReply::Queried { rows: rows.into() })
    }
}

/// Writes named parameters as `?N`. Drivers bind them by index, which the core refuses.
fn by_index(sql: String) -> String {
    if !b":@$".iter().any(|prefix| sql.as_bytes().contains(prefix)) {
        return sql;
    }
    let segments = split_at_parameters(&sql).into_iter().map(|(text, index)| match index {
        Some(index) if !text.starts_with('?') => format!("?{}", index + 1),
        _ => text.to_owned(),
    });
    segments.collect()
}
