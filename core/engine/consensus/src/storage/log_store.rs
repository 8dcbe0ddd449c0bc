//! [`LogStore`]: Raft's log storage on the segment log.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, RaftTypeConfig};
use prost::Message;
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::Result;
use quorumlite_log::{Log, LogPosition, Record};
use quorumlite_system::Database;

use crate::apply::fast_path::FastPath;
use crate::apply::worker::observed;
use crate::codec;
use crate::integrity::startup_check::has_dialled_out;
use crate::proto;
use crate::types::{self, Entry, LogId, TypeConfig, Vote};

/// The most bytes of entries in one replication message, unless a single entry is larger.
const MAX_REPLICATION_BYTES: usize = 2 * 1024 * 1024;

/// The log, the vote and the committed index of one node.
#[derive(Clone)]
pub(crate) struct LogStore {
    log: Log,
    database: Database,
    fast_path: FastPath,
    /// Appends that are not durable yet.
    appending: Arc<AtomicUsize>,
}

impl LogStore {
    pub(crate) fn new(log: Log, database: Database, fast_path: FastPath) -> Self {
        LogStore { log, database, fast_path, appending: Arc::default() }
    }

    fn read(&self, range: std::ops::Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let records = self.log.read(range, max_bytes)?.into_iter();
        // Record the original error as the failure before Raft wraps it.
        records
            .map(record_to_entry)
            .collect::<io::Result<_>>()
            .inspect_err(|e| self.log.set_failed(e))
    }

    /// Stops the node if Raft needs a damaged entry. It rejoins when it is opened again.
    fn fail_if_damaged(&self, error: &io::Error) {
        if is_damage(error) {
            self.log.set_failed(error);
        }
    }

    /// Reads uncached entries on the blocking pool, so that heartbeats are not delayed.
    async fn read_async(
        &self,
        range: std::ops::Range<u64>,
        max_bytes: usize,
    ) -> io::Result<Vec<Entry>> {
        if !self.log.is_on_disk_only(range.start) {
            return self.read(range, max_bytes);
        }
        let store = self.clone();
        blocking::run(move || store.read(range, max_bytes)).await.map_err(io::Error::other)?
    }
}

fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

fn invalid(e: quorumlite_base::error::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, e)
}

fn record_to_entry(record: Record) -> io::Result<Entry> {
    let payload = codec::payload_from_bytes(record.payload).map_err(invalid)?;
    Ok(Entry { log_id: types::log_id(record.term, record.index), payload })
}

fn entry_to_record(entry: Entry) -> Record {
    Record {
        term: types::term_of(&entry.log_id),
        index: entry.log_id.index,
        payload: codec::payload_to_bytes(&entry.payload),
    }
}

fn position(id: &LogId) -> LogPosition {
    LogPosition { term: types::term_of(id), index: id.index }
}

fn log_id(position: LogPosition) -> LogId {
    types::log_id(position.term, position.index)
}

/// Runs a log operation that reports through a callback, and waits for its report.
async fn durable(
    start: impl FnOnce(quorumlite_log::Done) -> io::Result<()>,
) -> Result<(), io::Error> {
    let (tx, rx) = tokio::sync::oneshot::channel();
    start(Box::new(move |result| {
        let _ = tx.send(result);
    }))?;
    rx.await.map_err(|_| io::Error::other("the log was closed"))?
}

fn to_range(range: impl RangeBounds<u64>) -> std::ops::Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&i) => i,
        Bound::Excluded(&i) => i.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&i) => i.saturating_add(1),
        Bound::Excluded(&i) => i,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read_async(to_range(range), usize::MAX).await.inspect_err(|e| self.fail_if_damaged(e))
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        match self.read_async(start..end, MAX_REPLICATION_BYTES).await {
            // Raft then sends a heartbeat, and a snapshot once the damaged segment is purged.
            Err(e) if is_damage(&e) && start <= self.database.applied_index() => Ok(Vec::new()),
            read => read.inspect_err(|e| self.fail_if_damaged(e)),
        }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.log
            .vote()
            .map(|bytes| {
                let vote = codec::decode::<proto::Vote>(bytes, "the stored vote")?;
                codec::vote_from_proto(Some(vote))
            })
            .transpose()
            .map_err(invalid)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.log.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(log_id),
            last_log_id: state.last.map(log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let bytes = codec::vote_to_proto(vote).encode_to_vec().into();
        if !InjectedBug::ForgetVote.is_active() {
            durable(|done| self.log.save_vote(bytes, done)).await?;
        }
        observe(|| Observed::Voted {
            term: vote.leader_id.term,
            candidate: vote.leader_id.voted_for.as_str().to_owned(),
            is_elected: vote.committed,
        });
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        let Some(committed) = committed else { return Ok(()) };
        observe(|| Observed::Committed {
            index: committed.index,
            term: types::term_of(&committed),
        });
        let bytes = codec::log_id_to_proto(&committed).encode_to_vec().into();
        self.log.save_committed(bytes)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let last = self.log.state().last.map(log_id);
        // A dial-out replica receives only committed entries.
        if has_dialled_out(&self.log) {
            return Ok(last);
        }
        let committed = self
            .log
            .committed()
            .map(|bytes| codec::decode::<proto::LogId>(bytes, "the stored committed index"))
            .transpose()
            .map_err(invalid)?
            .map(|id| codec::log_id_from_proto(&id));
        // The committed index is written without a sync of its own, and entries that were never
        // acknowledged may be cut by recovery: it can never be beyond the log.
        Ok(committed.min(last))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = <TypeConfig as RaftTypeConfig>::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut last_term = None;
        let entries = entries.into_iter().inspect(|entry| {
            observe(|| {
                let before = last_term.replace(types::term_of(&entry.log_id));
                let previous_term = before.or(self.log.state().last.map(|last| last.term));
                Observed::Appended { entry: observed(entry), previous_term }
            });
        });
        let entries: Vec<Entry> = entries.collect();
        let delegates = self.fast_path.suits(&entries, self.database.applied_index());
        let records = entries.into_iter().map(entry_to_record).collect();
        if InjectedBug::AcknowledgeBeforeSync.is_active() {
            return self
                .log
                .append(records, Box::new(drop))
                .map(|()| callback.io_completed(Ok(())));
        }
        let appending = self.appending.clone();
        appending.fetch_add(1, Ordering::Relaxed);
        let done = move |result: io::Result<()>| {
            // The log thread is about to idle, so running Raft's tasks here is cheaper than waking
            // another.
            if appending.fetch_sub(1, Ordering::Relaxed) == 1 && result.is_ok() {
                return env::run_woken(|| callback.io_completed(result));
            }
            callback.io_completed(result);
        };
        if delegates {
            self.log.append_delegating(records, Box::new(done), || self.fast_path.offer())
        } else {
            self.log.append(records, Box::new(done))
        }
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let index = last_log_id.map(|id| id.index);
        observe(|| Observed::Truncated { from: index.map_or(0, |index| index + 1) });
        durable(|done| self.log.truncate_after(index, done)).await
    }

    /// Does not wait for the disk, because Raft sends no heartbeats meanwhile. The log orders the
    /// purge before later appends, and its failure stops the node.
    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        observe(|| Observed::Purged { upto: log_id.index });
        self.log.purge(position(&log_id), Box::new(drop))
    }
}
