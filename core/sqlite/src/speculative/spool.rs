//! [`Spool`]: passes the rows of a transaction's large query to their consumer, through a temporary
//! file.
//!
//! The query stays one batch ahead of the consumer, and ends if the consumer is dropped. Once the
//! transaction needs its connection again, the query writes all its remaining rows. They therefore
//! stay readable, in bounded memory, while the transaction writes, moves to another snapshot or ends.

use std::collections::VecDeque;
use std::ffi::CStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::{Condvar, Mutex};
use quorumlite_base::value::Value;
use rusqlite::{Connection, ffi};

use crate::exec::cursor::{StatementOutcome, columns, step_each};
use crate::exec::packed::{pack, unpack};
use crate::policy::request::Role;
use crate::runtime::error::Failure;
use crate::runtime::internal::sqlite_io_error;
use crate::runtime::limits::RESULT_LIMIT;
use crate::runtime::{budget, error};
use crate::vfs::scratch::ScratchFile;

/// A result of up to this many bytes is returned whole, and so can be validated by value.
const MEMORY_BYTES: usize = 4 << 20;
/// The row and byte limits of a batch.
const BATCH_ROWS: usize = 1000;
const BATCH_BYTES: usize = 256 << 10;
/// How often a paused query checks whether it was interrupted.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A paused query occupies a thread of the blocking pool, so any further ones keep running.
const MAX_PAUSED: usize = 64;
static PAUSED: AtomicUsize = AtomicUsize::new(0);

/// The consumer's side: rows that can be read once, in batches.
pub struct Spool(Arc<Shared>);

/// The query's side.
pub struct SpoolWriter(Arc<Shared>);

/// The query waits for its consumer until this is dropped.
pub struct Backpressure(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Wakes a paused query.
    resume: Condvar,
}

#[derive(Default)]
struct State {
    /// The rows before those in the file, until the consumer takes them.
    first: Option<Rows>,
    file: Option<ScratchFile>,
    /// The offset and size in bytes of each unread batch.
    batches: VecDeque<(i64, usize)>,
    pauses_until: Option<Instant>,
    /// The consumer was dropped.
    is_abandoned: bool,
    outcome: Option<Result<()>>,
    consumer: Option<Waker>,
}

impl Spool {
    /// The query pauses at most until `pauses_until`, so that it can finish before its deadline.
    pub fn open(pauses_until: Instant) -> (Spool, SpoolWriter, Backpressure) {
        let shared = Arc::<Shared>::default();
        shared.state.lock().pauses_until = Some(pauses_until);
        (Spool(shared.clone()), SpoolWriter(shared.clone()), Backpressure(shared))
    }

    /// The first rows of a large result, or `None` if the query has ended without using the spool.
    pub fn poll_first(&self, cx: &mut Context<'_>) -> Poll<Option<Rows>> {
        let mut state = self.0.state.lock();
        if state.first.is_some() && state.pauses_until.is_some() || state.outcome.is_some() {
            return Poll::Ready(state.first.take());
        }
        state.consumer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// The next rows, with the columns of `head`; `None` at the end.
    ///
    /// # Errors
    /// The query has failed, or the file cannot be read.
    pub fn poll_next(&self, head: &Rows, cx: &mut Context<'_>) -> Poll<Option<Result<Rows>>> {
        let mut state = self.0.state.lock();
        let Some(((offset, size), file)) = state.batches.pop_front().zip(state.file.as_mut())
        else {
            state.consumer = Some(cx.waker().clone());
            return state.outcome.clone().map_or(Poll::Pending, |end| end.err().map(Err).into());
        };
        let mut batch = vec![0; size];
        check(file.read(&mut batch, offset))?;
        drop(state);
        self.0.resume.notify_one();
        let malformed = || sqlite_io_error(FAILED, ffi::SQLITE_IOERR_READ);
        let (mut bytes, mut rows) = (&batch[..], Vec::with_capacity(BATCH_ROWS));
        while !bytes.is_empty() {
            let mut row = Vec::with_capacity(head.columns().len());
            for _ in head.columns().iter() {
                row.push(unpack(&mut bytes).ok_or_else(malformed)?);
            }
            rows.push(row);
        }
        Poll::Ready(Some(Ok(head.like(rows))))
    }
}

impl SpoolWriter {
    /// Runs a query. A small result is returned, and a large one goes to the consumer through a file
    /// of `vfs`. `should_stop` ends a pause.
    pub(crate) fn query(
        &self,
        conn: &Connection,
        statement: &Statement,
        vfs: &CStr,
        should_stop: &dyn Fn() -> bool,
    ) -> Result<StatementOutcome, Failure> {
        let (mut first, mut result_bytes) = (Some(Vec::new()), 0_usize);
        let (mut batch, mut rows) = (Vec::new(), 0);
        let mut keep = |prepared: &rusqlite::Statement<'_>, row: Vec<Value>, size: usize| {
            result_bytes = result_bytes.saturating_add(size);
            if let Some(first) = first.take_if(|_| result_bytes > MEMORY_BYTES) {
                let (names, types) = columns(prepared).map_err(error::failure)?;
                self.start(Rows::new(names, first).with_types(types), vfs)
                    .map_err(Failure::Node)?;
            }
            if let Some(first) = &mut first {
                first.push(row);
                return Ok(());
            }
            // This bounds the file of an endless query.
            budget::charge(size as u64 / budget::BYTES_PER_STEP);
            row.iter().for_each(|value| pack(value, &mut batch));
            rows += 1;
            if rows == BATCH_ROWS || batch.len() >= BATCH_BYTES {
                rows = 0;
                self.pause(should_stop)?;
                self.append(&mut batch).map_err(Failure::Node)?;
            }
            Ok(())
        };
        let stepped = step_each(conn, statement, Role::Writer, RESULT_LIMIT, &mut None, &mut keep);
        // The consumer gets the rows before an error too.
        self.append(&mut batch).map_err(Failure::Node)?;
        let (names, types) = stepped?;
        let rows = Rows::new(names, first.unwrap_or_default()).with_types(types);
        Ok(StatementOutcome { rows, result_bytes, ..StatementOutcome::default() })
    }

    /// Makes the query run to its end before the consumer gets any row.
    pub(crate) fn never_pause(&self) {
        self.0.state.lock().pauses_until = None;
    }

    /// Gives the consumer the query's outcome, after the rows. Only the first call counts.
    pub fn finish(&self, outcome: Result<()>) {
        self.update(|state| _ = state.outcome.get_or_insert(outcome));
    }

    fn start(&self, first: Rows, vfs: &CStr) -> Result<()> {
        let file = ScratchFile::open(vfs).map_err(|code| sqlite_io_error(FAILED, code))?;
        self.update(|state| (state.first, state.file) = (Some(first), Some(file)));
        Ok(())
    }

    /// Waits until the consumer has read every batch. Fails if there is no consumer.
    fn pause(&self, should_stop: &dyn Fn() -> bool) -> Result<(), Failure> {
        let mut state = self.0.state.lock();
        while !state.is_abandoned {
            let may_pause = state.pauses_until.is_some_and(|until| env::now() < until)
                && PAUSED.load(Ordering::Relaxed) < MAX_PAUSED;
            if state.batches.is_empty() || !may_pause || should_stop() {
                return Ok(());
            }
            PAUSED.fetch_add(1, Ordering::Relaxed);
            self.0.resume.wait_until(&mut state, env::now() + CHECK_INTERVAL);
            PAUSED.fetch_sub(1, Ordering::Relaxed);
        }
        Err(Failure::Statement(Error::closed()))
    }

    /// Moves `batch` to the file, which grows only while batches are unread.
    fn append(&self, batch: &mut Vec<u8>) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        self.update(|state| {
            let offset = state.batches.back().map_or(0, |(offset, size)| offset + *size as i64);
            check(state.file.as_mut().ok_or_else(Error::closed)?.write(batch, offset))?;
            state.batches.push_back((offset, batch.len()));
            batch.clear();
            Ok(())
        })
    }

    /// Changes the state and wakes the consumer.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.state.lock();
        let (result, consumer) = (change(&mut state), state.consumer.take());
        drop(state);
        if let Some(consumer) = consumer {
            consumer.wake();
        }
        result
    }
}

impl Backpressure {
    /// Whether the query is running and its consumer has read every batch so far.
    pub fn is_query_behind(&self) -> bool {
        let state = self.0.state.lock();
        state.outcome.is_none() && state.batches.is_empty() && !state.is_abandoned
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.0.state.lock().is_abandoned = true;
        self.0.resume.notify_one();
    }
}

impl Drop for SpoolWriter {
    fn drop(&mut self) {
        self.finish(Err(Error::closed()));
    }
}

impl Drop for Backpressure {
    fn drop(&mut self) {
        self.0.state.lock().pauses_until = None;
        self.0.resume.notify_one();
    }
}

const FAILED: &str = "cannot keep a query's rows in a temporary file";

fn check(code: i32) -> Result<()> {
    if code == ffi::SQLITE_OK { Ok(()) } else { Err(sqlite_io_error(FAILED, code)) }
}
