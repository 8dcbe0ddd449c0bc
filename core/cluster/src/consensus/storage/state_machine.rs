//! [`StateMachine`]: hands committed entries to the apply thread, which owns SQLite's writer.
//!
//! openraft waits for one `apply` call before it makes the next. So `apply` only queues, and the
//! apply thread puts everything that is queued into one transaction, across those calls. What
//! openraft calls applied may therefore run ahead of SQLite; everything that depends on SQLite's
//! own state (reads, snapshots, purging) uses [`StateMachine::applied`] or the apply thread.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use quorumlite_base::env;
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::env::{InjectedBug, blocking, threads};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::events::{Event, EventKind, Events};
use quorumlite_log::Log;
use quorumlite_sqlite::{Applied, DEEP_STACK, Database, Position, Writer};
use tokio::sync::{mpsc, oneshot, watch};

use crate::consensus::apply::batch_cache::BatchCache;
use crate::consensus::apply::deferred;
use crate::consensus::apply::deferred::Deferred;
use crate::consensus::apply::fast_path::{FastPath, Inbox};
use crate::consensus::apply::pages::PageApplier;
use crate::consensus::apply::queue::{ApplyFailure, ApplyQueue, ToApply, Work};
use crate::consensus::apply::replica_hashes::ReplicaHashes;
use crate::consensus::apply::worker::ApplyLoop;
use crate::consensus::codec::{applied_log_id, snapshot_meta};
use crate::consensus::failure::panicked;
use crate::consensus::snapshot::data::{Snapshot, SnapshotData};
use crate::consensus::snapshot::live_database::LiveDatabase;
use crate::consensus::snapshot::retention::LogRetention;
use crate::consensus::types::{LogId, Payload, SnapshotMeta, StoredMembership, TypeConfig};
use crate::consensus::{codec, types};

/// Chunks that may wait for the apply thread; with [`CHUNK_BYTES`] it bounds memory.
const QUEUE_CHUNKS: usize = 16;
/// A chunk of the queue ends at this many bytes of entries...
const CHUNK_BYTES: usize = 4 * 1024 * 1024;
/// ...or at this many entries.
const CHUNK_ENTRIES: usize = 64;
/// One transaction takes at most this many entries.
pub const TRANSACTION_ENTRIES: usize = 512;
/// The longest wait for the apply queue when an older state is acceptable.
const SETTLE: Duration = Duration::from_secs(2);

/// The state machine of one node. Clones share the apply thread.
#[derive(Clone)]
pub(crate) struct StateMachine {
    database: Database,
    work: mpsc::Sender<Work>,
    applied: watch::Receiver<u64>,
    queued_index: Arc<watch::Sender<u64>>,
    failure: ApplyFailure,
    snapshot_built: Arc<AtomicBool>,
    incoming: PathBuf,
    hashes: ReplicaHashes,
    batch_cache: BatchCache,
    retention: LogRetention,
    events: Events,
    pub(crate) pages: PageApplier,
}

/// Waits for the apply thread to end.
pub(crate) struct ApplyThread(std::thread::JoinHandle<()>);

impl ApplyThread {
    /// Returns when the thread has ended, which it does once all handles of its state machine are
    /// gone and its queue is empty.
    pub(crate) fn join(self) {
        if self.0.join().is_err() {
            tracing::error!("the apply thread panicked");
        }
    }
}

impl StateMachine {
    /// Starts the apply thread. `incoming` is the folder of the data directory for received snapshots.
    pub(crate) fn start(
        database: Database,
        mut writer: Writer,
        log: &Log,
        incoming: PathBuf,
        transaction_entries: usize,
    ) -> Result<(StateMachine, ApplyThread)> {
        let (voided, committed) = deferred::look_ahead(log, writer.applied().index())?;
        voided.into_iter().for_each(|index| writer.void(index));
        database.watchdog().replaced(committed);
        deferred::hold_undecided(log, &database, committed)?;
        let last = log.state().last.map_or(0, |last| last.index);
        database.watchdog().assume_applied(writer.mark.possibly_applied(last));
        let (work, queue) = mpsc::channel(QUEUE_CHUNKS);
        let index = writer.applied().position.map_or(0, |p| p.index);
        let (applied_tx, applied) = watch::channel(index);
        let failure = ApplyFailure(Arc::new(watch::Sender::new(None)));
        let (hashes, batch_cache) = (ReplicaHashes::default(), BatchCache::default());
        let pages = PageApplier::open(incoming.parent().unwrap_or(&incoming), &writer, log)?;
        let apply = ApplyLoop {
            pages: pages.clone(),
            writer,
            inbox: Inbox::new(queue),
            applied: applied_tx,
            failure: failure.clone(),
            database: database.clone(),
            hashes: hashes.clone(),
            batch_cache: batch_cache.clone(),
            transaction_entries,
            deferred: Deferred::new(log.clone()),
            pause: Default::default(),
        };
        let panicking = failure.clone();
        let run = move || {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| apply.run())) {
                panicking.set(panicked("the apply thread", &*panic));
            }
        };
        let thread = threads::spawn_with_stack("quorumlite-apply", DEEP_STACK, run)
            .map_err(threads::spawn_error)?;
        let machine = StateMachine {
            database,
            work,
            applied,
            queued_index: Arc::new(watch::Sender::new(index)),
            failure,
            snapshot_built: Arc::default(),
            incoming,
            hashes,
            batch_cache,
            retention: LogRetention::default(),
            events: Events::default(),
            pages,
        };
        Ok((machine, ApplyThread(thread)))
    }

    /// Reports voided commands to `events`.
    pub(crate) fn with_events(self, events: Events) -> StateMachine {
        StateMachine { events, ..self }
    }

    /// Watches the index that SQLite has applied.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.clone()
    }

    /// Watches the index up to which entries wait for the apply thread, or are applied.
    pub(crate) fn queued_index(&self) -> watch::Receiver<u64> {
        self.queued_index.subscribe()
    }

    /// A weak handle to the apply queue.
    pub(crate) fn queue(&self) -> ApplyQueue {
        ApplyQueue(self.work.downgrade())
    }

    /// The log store's handle to the apply thread.
    pub(crate) fn fast_path(&self) -> FastPath {
        FastPath::new(self.work.downgrade())
    }

    /// The hashes that this replica made because the log asked for them.
    pub(crate) fn hashes(&self) -> ReplicaHashes {
        self.hashes.clone()
    }

    /// The cache that the proposer fills.
    pub(crate) fn batch_cache(&self) -> BatchCache {
        self.batch_cache.clone()
    }

    /// The log retention for snapshot transfers.
    pub(crate) fn retention(&self) -> LogRetention {
        self.retention.clone()
    }

    /// Watches for a failure of the apply thread.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<Error>> {
        self.failure.0.subscribe()
    }

    async fn request(
        &self,
        work: impl FnOnce(oneshot::Sender<Result<Applied>>) -> Work,
    ) -> Result<Applied> {
        let (tx, rx) = oneshot::channel();
        if self.work.send(work(tx)).await.is_err() {
            return Err(self.stopped());
        }
        rx.await.unwrap_or_else(|_| Err(self.stopped()))
    }

    /// Waits briefly for the queue to drain. openraft reads the state at startup, before a runaway
    /// command can be voided. An older state is fine, because it reads the rest from the log.
    async fn settle(&self) -> Result<()> {
        match env::timeout(SETTLE, self.request(Work::State)).await {
            Ok(result) => result.map(drop),
            Err(_) => Ok(()),
        }
    }

    /// Makes the applied state durable off the apply thread, where a large sync would block every
    /// write.
    async fn barrier(&self) -> Result<Applied> {
        self.settle().await?;
        let database = self.database.clone();
        let result = blocking::run(move || database.barrier()).await;
        let result = result.unwrap_or_else(|e| {
            Err(Error::closed()
                .context(format_args!("the task that syncs the database failed: {e}")))
        });
        if let Err(e) = &result
            && e.kind() != ErrorKind::Closed
        {
            self.failure.set(e.clone());
        }
        result
    }

    fn stopped(&self) -> Error {
        self.failure.get().unwrap_or_else(Error::closed)
    }
}

fn command_voided(index: u64) -> Event {
    let message = format!("the commands at log index {index} were voided on all nodes");
    Event::new(EventKind::CommandVoided, message).at(index)
}

fn storage_error(e: Error) -> io::Error {
    io::Error::other(e)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        self.settle().await.map_err(storage_error)?;
        let meta = snapshot_meta(&self.database.applied()).map_err(storage_error)?;
        let again = u64::from(InjectedBug::ApplyTwiceAfterRestart.is_active());
        let last = meta.last_log_id.map(|id| LogId { index: id.index.saturating_sub(again), ..id });
        Ok((last, meta.last_membership))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut chunk: Vec<ToApply> = Vec::new();
        let mut bytes = 0;
        loop {
            let next = entries.next().await.transpose()?;
            let end = next.is_none();
            if let Some((entry, responder)) = next {
                if let Some(index) = deferred::voided_by(&entry).filter(|index| *index > 0) {
                    self.events.send(command_voided(index));
                }
                if let Payload::Normal(data) = &entry.payload {
                    bytes += data.0.len();
                    if let Some(feature_version) = codec::raised_by(data) {
                        self.database.feature_version_committed(feature_version);
                    }
                }
                chunk.push((entry, responder));
            }
            let full = chunk.len() >= CHUNK_ENTRIES || bytes >= CHUNK_BYTES;
            if (full || end)
                && let Some((last, _)) = chunk.last()
            {
                self.queued_index.send_replace(last.log_id.index);
                let work = Work::Apply(std::mem::take(&mut chunk));
                bytes = 0;
                if self.work.send(work).await.is_err() {
                    return Err(storage_error(self.stopped()));
                }
            }
            if end {
                return match self.failure.get() {
                    Some(e) => Err(storage_error(e)),
                    None => Ok(()),
                };
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let image = snapshot.into_file(&self.incoming).await.map_err(storage_error)?;
        let upto = |id: &LogId| Position { term: types::term_of(id), index: id.index };
        self.database.watchdog().replaced(meta.last_log_id.as_ref().map(upto));
        observe(|| Observed::Installing { index: meta.last_log_id.map_or(0, |id| id.index) });
        self.hashes.clear();
        let applied = self.request(|tx| Work::Install(image, tx)).await.map_err(storage_error)?;
        if applied_log_id(applied.position) != meta.last_log_id {
            let e = Error::new(
                ErrorKind::Corruption,
                "CORRUPTION_SNAPSHOT",
                "the snapshot's data does not match its metadata",
            );
            self.failure.set(e.clone());
            return Err(storage_error(e));
        }
        self.snapshot_built.store(true, Ordering::Release);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        // A snapshot is the live file, pinned once the receiver is ready. There is none until the
        // first has been requested.
        if !self.snapshot_built.load(Ordering::Acquire) {
            return Ok(None);
        }
        if InjectedBug::BusyKillsStateMachine.is_active() {
            let database = self.database.clone();
            crate::consensus::snapshot::io::blocking(move || database.image())
                .await
                .map_err(storage_error)?;
        }
        // Concurrent receivers share one image. Report its index, or openraft would resume at the
        // wrong entry.
        let applied = self.database.image_applied().unwrap_or_else(|| self.database.applied());
        let mut live = LiveDatabase::new(
            self.database.clone(),
            self.queue(),
            self.retention(),
            applied.index(),
        );
        live.has_databases = !self.pages.store.is_empty();
        let meta = snapshot_meta(&applied).map_err(storage_error)?;
        Ok(Some(Snapshot { meta, snapshot: SnapshotData::Live(live) }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;

    /// Records how far the database is durable, which is how far the log may be purged.
    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let applied = self.barrier().await.map_err(storage_error)?;
        self.snapshot_built.store(true, Ordering::Release);
        let meta = snapshot_meta(&applied).map_err(storage_error)?;
        Ok(Snapshot { meta, snapshot: SnapshotData::Recorded })
    }
}

pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;
