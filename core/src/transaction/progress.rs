//! [`Progress`]: the snapshot, the record and the lock of an open transaction.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use quorumlite_base::boxed::Boxed;
use quorumlite_base::env::blocking;
use quorumlite_base::env::simulation::simulator;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::statement::Statement;
use quorumlite_cluster::{WaitLimits, WriteGuard, check_size};
use quorumlite_sqlite::{Backpressure, Snapshot, Step};

use super::call::CallResult;
use super::record::Recorded;

/// A snapshot with at most this many brief statements is dropped inline.
pub(super) const MAX_INLINE_DROP: usize = 64;
/// The chunks that may be unanswered while the transaction continues.
const CHUNKS_IN_FLIGHT: usize = 2;
/// A summary of more SQL than this, in bytes, stands for all tables.
const MAX_SUMMARY_BYTES: usize = 256 << 10;
/// A read set treats a text that it cannot compile as using every table.
const ALL_TABLES: &str = "*";

pub(super) const OVER: &str = "CONFIG_TRANSACTION_OVER";

/// The size of a chunk in bytes. The simulation cannot afford megabytes.
pub(super) fn chunk_bytes() -> usize {
    if simulator().is_some() { 2 << 10 } else { 1 << 20 }
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) snapshot: Option<Arc<Snapshot>>,
    /// The data version at some time before the snapshot was taken.
    pub(super) version: u64,
    pub(super) lock: Option<WriteGuard>,
    /// On a device: whether it has waited for its turn, and the turn if it came in time.
    pub(super) has_queued: bool,
    pub(super) device_turn: Option<tokio::sync::OwnedRwLockWriteGuard<()>>,
    /// The query that is still using the snapshot.
    pub(super) query: Option<RunningQuery>,
    /// The statements not yet sent, and their size.
    pub(super) recorded: Vec<Recorded>,
    pub(super) bytes: usize,
    pub(super) has_writes: bool,
    /// Its execution steps, plus one for each byte, since short statements count as none.
    pub(super) steps: u64,
    /// The numbers of the open savepoints.
    pub(super) savepoints: Vec<u64>,
    /// Not all of its statements were brief.
    pub(super) may_be_large: bool,
    /// Replicas could not validate it within the limits of one command.
    pub(super) needs_lock: bool,
    /// The next holder of the lock may continue on the snapshot.
    pub(super) may_pass_on: bool,
    chunks: VecDeque<Boxed<'static, Result<u64>>>,
    /// The writes in the chunks.
    sent_writes: Summary,
}

/// A query that produces its rows as they are read. It is already recorded.
pub(super) struct RunningQuery {
    pub(super) backpressure: Option<Backpressure>,
    /// Fails if the snapshot has ended.
    pub(super) done: Boxed<'static, Result<CallResult>>,
}

/// Distinct SQL texts, in bounded memory.
#[derive(Default, Clone)]
struct Summary {
    texts: BTreeSet<String>,
    bytes: usize,
}

impl Summary {
    fn add(&mut self, sql: &str) {
        if !self.texts.contains(sql) {
            self.bytes = self.bytes.saturating_add(sql.len());
            self.texts
                .insert(if self.bytes > MAX_SUMMARY_BYTES { ALL_TABLES } else { sql }.to_owned());
        }
    }

    fn add_writes(&mut self, recorded: &[Recorded]) {
        let writes = recorded.iter().filter(|r| r.writes);
        writes.for_each(|write| self.add(&write.statement.sql));
    }
}

impl Progress {
    pub(super) fn record(&mut self, statements: impl IntoIterator<Item = Recorded>) {
        for recorded in statements {
            let size = recorded.size();
            self.bytes += size;
            self.steps += recorded.steps + size as u64;
            self.has_writes |= recorded.writes;
            if let Some(counts) = recorded.counts.as_ref().filter(|_| recorded.writes) {
                counts.set_step(self.recorded.len() as u64);
            }
            self.recorded.push(recorded);
        }
    }

    /// Empties the record, so that it can be rebuilt.
    pub(super) fn take_record(&mut self) -> Vec<Recorded> {
        (self.bytes, self.steps) = (0, 0);
        std::mem::take(&mut self.recorded)
    }

    /// Keeps only the texts of the queries, so that a reader's memory stays bounded.
    pub(super) fn summarize_reads(&mut self) {
        let (mut others, mut reads) = (self.take_record(), Summary::default());
        others.extract_if(.., |r| r.is_query).for_each(|query| reads.add(&query.statement.sql));
        self.record(others);
        self.record(reads.texts.iter().map(|sql| Recorded::tables_of(sql)));
    }

    /// The distinct texts of its writes.
    pub(super) fn written(&self) -> Vec<Statement> {
        let mut all = self.sent_writes.clone();
        all.add_writes(&self.recorded);
        all.texts.into_iter().map(Statement::from).collect()
    }

    /// Sends a lock holder's record ahead once it is large, except for the last chunk.
    ///
    /// # Errors
    /// Those of a write. The transaction cannot commit then.
    pub(super) async fn send_chunks(&mut self, limits: impl Fn() -> WaitLimits) -> Result<()> {
        let Some((lock, last)) = self.lock.as_mut().zip(self.recorded.last()) else {
            return Ok(());
        };
        if self.bytes - last.size() < 2 * chunk_bytes() {
            return check_size(last.size(), 1);
        }
        (self.may_be_large, self.may_pass_on, self.bytes) = (true, false, 0);
        self.sent_writes.add_writes(&self.recorded);
        for next in std::mem::take(&mut self.recorded) {
            check_size(next.size(), 1)?;
            if self.bytes > 0 && self.bytes + next.size() > chunk_bytes() {
                let (statements, steps) = into_steps(std::mem::take(&mut self.recorded), 0);
                self.chunks.push_back(lock.send_chunk(&statements, &steps, limits()));
                self.bytes = 0;
            }
            if self.chunks.len() > CHUNKS_IN_FLIGHT
                && let Some(oldest) = self.chunks.pop_front()
            {
                oldest.await?;
            }
            self.bytes += next.size();
            self.recorded.push(next);
        }
        Ok(())
    }

    /// Releases the snapshot and returns a log index that it certainly included.
    pub(super) fn release_snapshot(&mut self) -> u64 {
        let Some(snapshot) = self.snapshot.take() else { return 0 };
        snapshot.cancel_readers(over());
        let index = snapshot.index();
        if self.may_be_large || self.recorded.len() > MAX_INLINE_DROP {
            // Dropping it may be slow, so do that in the background.
            drop(blocking::run(move || drop(snapshot)));
        }
        index
    }

    /// Releases the lock now if the next holder can continue on the snapshot, whose changes must
    /// all have been sent. Otherwise releases only the snapshot.
    pub(super) fn pass_on(&mut self) {
        if let Some(snapshot) =
            self.snapshot.take_if(|snapshot| self.may_pass_on && snapshot.begin_next())
            && let Some(lock) = self.lock.take()
        {
            lock.pass_on(snapshot);
        }
        self.release_snapshot();
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(snapshot) = &self.snapshot {
            snapshot.cancel_readers(over());
        }
    }
}

/// See [`Recorded::into_step`].
pub(super) fn into_steps(recorded: Vec<Recorded>, holds_after: u64) -> (Vec<Statement>, Vec<Step>) {
    recorded.into_iter().map(|recorded| recorded.into_step(holds_after)).unzip()
}

pub(super) fn over() -> Error {
    Error::config(OVER, "the transaction was already committed or rolled back: begin another one")
}
