//! [`RowSource`]: streams rows in batches. A dedicated thread runs the query and holds its snapshot
//! while waiting for the consumer.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::env;
use quorumlite_base::env::{ParkError, park_until, threads};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::statement::{Rows, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_base::value::Value;
use rusqlite::Connection;
use tokio::sync::mpsc;

use crate::exec::{cursor, execute};
use crate::read::admission::ReadKind;
use crate::read::permits::Permit;
use crate::read::pool::timeout;
use crate::read::readers::Readers;
use crate::read::snapshot::SnapshotReader;
use crate::runtime::active_read::ActiveRead;
use crate::runtime::error::Failure;

/// The row and byte limits of a batch.
const BATCH_ROWS: usize = 1000;
const BATCH_BYTES: usize = 1 << 20;
/// A batch also ends after this time.
const BATCH_TIME: Duration = Duration::from_millis(100);
/// Suspends the deadline while waiting for the consumer.
const NO_DEADLINE: Duration = Duration::from_secs(365 * 24 * 3600);

#[derive(Debug, Clone, Copy)]
pub struct StreamTimeouts {
    /// The limit per batch. The first includes waiting for a permit.
    pub batch: Duration,
    /// How long a finished batch may wait for the consumer.
    pub idle: Duration,
    /// Checkpoints and page images do not end the stream, and waiting does not count against its
    /// first batch. Ignored on a transaction's snapshot, which has its own protection.
    pub is_protected: bool,
}

/// Rows, and a lower bound on the log index that the read saw.
type Batch = (Rows, u64);

/// The rows of one read, batch by batch. Dropping it ends the read.
pub struct RowSource {
    batches: mpsc::Receiver<Batch>,
    end: Arc<End>,
    /// The batch received while opening the stream.
    first: Option<Rows>,
    /// The columns, without rows.
    head: Rows,
    index: u64,
    ended: bool,
    cancel: Cancel,
    _on_drop: CancelOnDrop,
}

/// The final batch or error. It bypasses the channel, so that the producer need not wait for the
/// consumer.
type End = Mutex<Option<Result<Option<Batch>>>>;

impl Readers {
    /// Starts a stream, on a transaction's snapshot if `snapshot_reader` is given. The first batch
    /// is due at `deadline`. `kept` is dropped when the read ends.
    ///
    /// # Errors
    /// As [`Readers::read`], and `BUSY_STREAMS`.
    pub async fn stream(
        &self,
        statement: Statement,
        snapshot_reader: Option<SnapshotReader>,
        timeouts: StreamTimeouts,
        deadline: Instant,
        cancel: &Cancel,
        kept: impl Send + 'static,
    ) -> Result<RowSource> {
        let permit = self.admit(ReadKind::Stream, deadline).await?;
        let cancel = Cancel::child(
            std::iter::once(cancel)
                .chain(snapshot_reader.as_ref().map(SnapshotReader::cancel_readers)),
        );
        let on_drop = cancel.on_drop();
        let (sender, mut batches) = mpsc::channel(1);
        let end = Arc::new(End::default());
        let producer = Producer {
            readers: self.clone(),
            statement,
            snapshot_reader,
            timeouts,
            cancel: cancel.clone(),
            batches: sender,
            end: end.clone(),
            _permit: permit,
        };
        let work = move || {
            producer.run(deadline);
            drop(kept);
        };
        threads::spawn("quorumlite-stream", work).map_err(|e| spawn_failed(&e))?;
        let mut ended = false;
        let first = match batches.recv().await {
            Some(batch) => Some(batch),
            None => {
                ended = true;
                take_end(&end)?
            }
        };
        let (rows, index) = first.ok_or_else(missing_result)?;
        let head = rows.like(Vec::new());
        let first = (!rows.is_empty()).then_some(rows);
        Ok(RowSource { batches, end, first, head, index, ended, cancel, _on_drop: on_drop })
    }
}

impl RowSource {
    /// The columns, without rows.
    pub fn head(&self) -> &Rows {
        &self.head
    }

    /// A lower bound on the log index that the read sees.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The read's cancellation token.
    pub fn cancel(&self) -> &Cancel {
        &self.cancel
    }

    /// The next non-empty batch; `None` at the end and after an error.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Rows>>> {
        if let Some(first) = self.first.take() {
            return Poll::Ready(Some(Ok(first)));
        }
        if self.ended {
            return Poll::Ready(None);
        }
        match self.batches.poll_recv(cx) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Some((rows, _))) => Poll::Ready(Some(Ok(rows))),
            Poll::Ready(None) => {
                self.ended = true;
                let last = take_end(&self.end).map(|last| last.map(|(rows, _)| rows));
                Poll::Ready(last.transpose())
            }
        }
    }
}

fn take_end(end: &End) -> Result<Option<Batch>> {
    end.lock().take().unwrap_or_else(|| Err(missing_result()))
}

fn missing_result() -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "INTERNAL",
        "the stream's thread ended without a result; please report this with the node's log",
    )
    .with_retryable(false)
}

fn spawn_failed(e: &std::io::Error) -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_STREAMS",
        format!(
            "the system cannot start another stream thread ({e}): close some, or raise its limit"
        ),
    )
}

fn interrupted() -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_READ_INTERRUPTED",
        "SQLite's write-ahead log grew too large while this stream held its snapshot, which was \
         released to let a checkpoint or a copy to another node complete; the rows so far are \
         correct but incomplete: run the query again, and read faster or in parts",
    )
}

fn idle(limit: Duration) -> Error {
    Error::new(
        ErrorKind::Busy,
        "BUSY_STREAM_IDLE",
        format!(
            "this stream was not read for {} seconds, so the snapshot that it held was released; \
             the rows so far are correct but incomplete: run the query again, read without long \
             pauses, close unfinished streams, or raise idle_timeout",
            limit.as_secs_f64()
        ),
    )
}

struct Producer {
    readers: Readers,
    statement: Statement,
    snapshot_reader: Option<SnapshotReader>,
    timeouts: StreamTimeouts,
    cancel: Cancel,
    batches: mpsc::Sender<Batch>,
    end: Arc<End>,
    _permit: Permit,
}

/// Rows not yet sent to the consumer.
struct PendingBatch {
    rows: Vec<Vec<Value>>,
    bytes: usize,
    since: Instant,
}

impl PendingBatch {
    fn new() -> Self {
        PendingBatch { rows: Vec::new(), bytes: 0, since: env::now() }
    }

    fn is_full(&self) -> bool {
        self.rows.len() >= BATCH_ROWS
            || self.bytes >= BATCH_BYTES
            || env::since(self.since) >= BATCH_TIME
    }
}

/// Keeps a stream registered, so that a gate can wake it.
struct LongRead<'a>(&'a Readers, u64);

impl Drop for LongRead<'_> {
    fn drop(&mut self) {
        self.0.0.remove_stream(self.1);
    }
}

impl Producer {
    fn run(self, deadline: Instant) {
        let end = self.produce(deadline);
        *self.end.lock() = Some(end);
        // Close the channel only after storing the final result.
        drop(self.batches);
    }

    fn produce(&self, deadline: Instant) -> Result<Option<Batch>> {
        let thread = std::thread::current();
        let wake = Arc::new(move || thread.unpark());
        let _listener = self.cancel.listen(wake.clone());
        match &self.snapshot_reader {
            Some(snapshot_reader) => self.produce_for(snapshot_reader, deadline),
            None => self.produce_from_pool(&wake, deadline),
        }
    }

    fn produce_from_pool(
        &self,
        wake: &Arc<impl Fn() + Send + Sync + 'static>,
        mut deadline: Instant,
    ) -> Result<Option<Batch>> {
        let (mut has_sent, mut interrupted_once) = (false, false);
        loop {
            let registered = LongRead(&self.readers, self.readers.0.add_stream(wake.clone()));
            let pooled = self.readers.checkout(deadline, &self.cancel)?;
            if self.timeouts.is_protected {
                self.readers.0.protect(registered.1);
                pooled.set_deadline(env::now() + self.timeouts.batch);
            }
            // Loaded before the read begins: its snapshot is at least as new.
            let index = self.readers.0.applied.load(Ordering::Acquire);
            let until = |at| pooled.set_deadline(at);
            match self.read(&pooled.reader.conn, index, &until, &mut has_sent) {
                Ok(last) => {
                    pooled.check_in();
                    drop(registered);
                    return Ok(last);
                }
                Err(failure) => match pooled.failed(failure) {
                    Some(error) => return Err(error),
                    // A restart would mix rows from two snapshots.
                    None if has_sent || interrupted_once => return Err(interrupted()),
                    None => interrupted_once = true,
                },
            }
            deadline = deadline.max(env::now() + self.timeouts.batch);
        }
    }

    /// Reads a transaction's snapshot. Such a read cannot restart on a newer one.
    fn produce_for(
        &self,
        snapshot_reader: &SnapshotReader,
        deadline: Instant,
    ) -> Result<Option<Batch>> {
        let conn = snapshot_reader.connect(deadline, &self.cancel)?;
        let running = ActiveRead::begin(deadline, &self.cancel);
        let deadline = Cell::new(deadline);
        let until = |at| {
            deadline.set(at);
            ActiveRead::set_deadline(at);
        };
        let result = self.read(&conn, snapshot_reader.index(), &until, &mut false);
        drop(running);
        result.map_err(|failure| match failure.into_error() {
            error if error.code() == "SQLITE_INTERRUPT" => {
                let timed_out = || (env::now() >= deadline.get()).then(timeout);
                self.cancel.reason().or_else(timed_out).unwrap_or_else(interrupted)
            }
            error => error,
        })
    }

    /// Reads to the end and returns the unsent rows. `until` sets SQLite's deadline.
    fn read(
        &self,
        conn: &Connection,
        index: u64,
        until: &dyn Fn(Instant),
        has_sent: &mut bool,
    ) -> Result<Option<Batch>, Failure> {
        let mut pending = PendingBatch::new();
        let mut head: Option<Rows> = None;
        let columns = execute::read_each(conn, &self.statement, &mut |statement, row, size| {
            pending.rows.push(row);
            pending.bytes += size;
            if pending.is_full() {
                if head.is_none() {
                    let columns = cursor::columns(statement);
                    head = Some(head_of(columns.map_err(crate::runtime::error::failure)?));
                }
                let rows = std::mem::take(&mut pending.rows);
                let rows = head.as_ref().map(|head| head.like(rows)).unwrap_or_default();
                self.send(until, (rows, index))?;
                pending = PendingBatch::new();
                *has_sent = true;
            }
            Ok(())
        })?;
        self.readers.0.check_sound().map_err(Failure::Node)?;
        let last = head.unwrap_or_else(|| head_of(columns)).like(pending.rows);
        Ok((!*has_sent || !last.is_empty()).then_some((last, index)))
    }

    /// Sends `batch` once the consumer has taken the previous one.
    fn send(&self, until: &dyn Fn(Instant), batch: Batch) -> Result<(), Failure> {
        until(env::now() + NO_DEADLINE);
        let should_stop =
            || self.readers.0.interrupt.load(Ordering::Relaxed) || self.cancel.ended();
        let idle_deadline = env::now().checked_add(self.timeouts.idle);
        let permit = match park_until(self.batches.reserve(), idle_deadline, should_stop) {
            Ok(Ok(permit)) => permit,
            Ok(Err(_)) => return Err(Failure::Statement(Error::closed())),
            Err(ParkError::TimedOut) => return Err(Failure::Statement(idle(self.timeouts.idle))),
            Err(ParkError::Stopped) => {
                let code = "SQLITE_INTERRUPT";
                return Err(Failure::Node(Error::new(ErrorKind::Unavailable, code, "interrupted")));
            }
        };
        self.readers.0.check_sound().map_err(Failure::Node)?;
        permit.send(batch);
        until(env::now() + self.timeouts.batch);
        Ok(())
    }
}

fn head_of((names, types): cursor::Columns) -> Rows {
    Rows::new(names, Vec::new()).with_types(types)
}
