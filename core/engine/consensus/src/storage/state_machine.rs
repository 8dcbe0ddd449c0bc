//! [`StateMachine`]: hands committed entries to the apply thread.
//!
//! openraft waits for one `apply` call before it makes the next, so `apply` only queues. What
//! openraft calls applied may therefore run ahead of the files; reads, snapshots and purging use
//! the index that the apply thread publishes.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use quorumlite_base::env::simulation::{Observed, observe};
use quorumlite_base::env::{InjectedBug, blocking, threads};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_log::Log;
use quorumlite_system::{Applied, Database, Writer};
use tokio::sync::{mpsc, oneshot, watch};

use crate::apply::deferred::Deferred;
use crate::apply::fast_path::FastPath;
use crate::apply::handle::ApplyHandle;
use crate::apply::pages::PageApplier;
use crate::apply::queue::{ApplyFailure, ApplyQueue, ToApply, Work};
use crate::apply::worker::ApplyLoop;
use crate::codec::{self, applied_log_id, snapshot_meta};
use crate::failure::panicked;
use crate::snapshot::data::{Snapshot, SnapshotData};
use crate::snapshot::receiver::INCOMING;
use crate::types::{LogId, Payload, SnapshotMeta, StoredMembership, TypeConfig};

/// Chunks that may wait for the apply thread; with [`CHUNK_BYTES`] it bounds memory.
const QUEUE_CHUNKS: usize = 16;
/// A chunk of the queue ends at this many bytes of entries...
const CHUNK_BYTES: usize = 4 * 1024 * 1024;
/// ...or at this many entries.
const CHUNK_ENTRIES: usize = 64;

/// The state machine of one node. Clones share the apply thread.
#[derive(Clone)]
pub(crate) struct StateMachine {
    database: Database,
    work: mpsc::Sender<Work>,
    applied: watch::Receiver<u64>,
    queued_index: Arc<watch::Sender<u64>>,
    failure: ApplyFailure,
    is_closing: Arc<AtomicBool>,
    snapshot_built: Arc<AtomicBool>,
    incoming: PathBuf,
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
    /// Starts the apply thread of the data directory `dir`.
    pub(crate) fn start(
        dir: &Path,
        database: Database,
        writer: Writer,
        log: &Log,
    ) -> Result<(StateMachine, ApplyThread)> {
        let (work, queue) = mpsc::channel(QUEUE_CHUNKS);
        let index = writer.applied().index();
        let (applied_tx, applied) = watch::channel(index);
        let failure = ApplyFailure(Arc::new(watch::Sender::new(None)));
        let pages = PageApplier::open(dir, &writer, log)?;
        let is_closing = Arc::<AtomicBool>::default();
        let mut apply = ApplyLoop {
            writer,
            database: database.clone(),
            pages: pages.clone(),
            queue,
            applied: applied_tx,
            failure: failure.clone(),
            is_closing: is_closing.clone(),
            deferred: Deferred::new(log.clone()),
            progress: Default::default(),
        };
        let panicking = failure.clone();
        let store = pages.store.clone();
        // The channels close only after the failure is set, so that their receivers find the cause.
        let run = move || {
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| apply.run())) {
                panicking.set(panicked("the apply thread", &*panic));
                // The files' locks would keep the next node out while a closed handle exists.
                store.close();
            }
        };
        let thread = threads::spawn("quorumlite-apply", run).map_err(threads::spawn_error)?;
        let machine = StateMachine {
            database,
            work,
            applied,
            queued_index: Arc::new(watch::Sender::new(index)),
            failure,
            is_closing,
            snapshot_built: Arc::default(),
            incoming: dir.join(INCOMING),
            pages,
        };
        Ok((machine, ApplyThread(thread)))
    }

    pub(crate) fn handle(&self) -> ApplyHandle {
        ApplyHandle {
            applied: self.applied.clone(),
            queued_index: self.queued_index.subscribe(),
            queue: ApplyQueue(self.work.downgrade()),
            is_closing: self.is_closing.clone(),
        }
    }

    /// The log store's handle to the apply thread.
    pub(crate) fn fast_path(&self) -> FastPath {
        FastPath::new(self.work.downgrade())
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

    /// Flushes the system database off the apply thread, and returns the state that is durable.
    async fn flush(&self) -> Result<Applied> {
        let database = self.database.clone();
        match blocking(move || database.flush()).await {
            // The log is kept until there is space, or until the file is repaired.
            Err(_) if self.database.failure().is_none() => Ok(self.database.durable()),
            flushed => flushed,
        }
    }

    fn stopped(&self) -> Error {
        self.failure.get().unwrap_or_else(Error::closed)
    }
}

fn storage_error(e: Error) -> io::Error {
    io::Error::other(e)
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.request(Work::State).await.map_err(storage_error)?;
        let meta = snapshot_meta(&applied).map_err(storage_error)?;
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
                if let Payload::Normal(data) = &entry.payload {
                    bytes += data.0.len();
                    if let Some(feature_version) = codec::raised_by(&data.0) {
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
        observe(|| Observed::Installing { index: meta.last_log_id.map_or(0, |id| id.index) });
        let applied = self.request(|tx| Work::Install(image, tx)).await.map_err(storage_error)?;
        if applied_log_id(applied.position) != meta.last_log_id {
            let e = Error::new(
                ErrorCode::MalformedMessage,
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
        // Receivers share one image. A later index would replace it, and restart their transfers.
        let applied = self.database.image_applied().unwrap_or_else(|| self.database.applied());
        let meta = snapshot_meta(&applied).map_err(storage_error)?;
        Ok(Some(Snapshot { meta, snapshot: SnapshotData::Live(self.database.clone()) }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;

    /// Records how far the database is durable, which is how far the log may be purged.
    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        // `apply` has only queued its entries.
        self.request(Work::State).await.map_err(storage_error)?;
        let applied = self.flush().await.map_err(storage_error)?;
        self.snapshot_built.store(true, Ordering::Release);
        let meta = snapshot_meta(&applied).map_err(storage_error)?;
        Ok(Snapshot { meta, snapshot: SnapshotData::Live(self.database.clone()) })
    }
}
