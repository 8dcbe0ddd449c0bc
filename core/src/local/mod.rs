//! [`LocalNode`]: the state of one handle to a node in this process: its lifetime, default options
//! and write queue. Transactions, sessions, locks and backups are built on it.

mod client_probe;
mod lazy_timers;
mod no_op;
mod open;
mod options;
mod read;
mod supervisor;
mod writes;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

pub use client_probe::ClientProbe;
pub(crate) use client_probe::PROBE_INTERVAL;
use lazy_timers::LazyTimers;
pub(crate) use lazy_timers::Timed;
pub use options::{ReadOptions, WriteOptions};
use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::{FOREVER, InjectedBug};
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::memory_folder::Claim;
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{Caller, ClusterCore, ExternalId, Slot};
use quorumlite_sqlite::Fence;
pub(crate) use read::STREAM_IDLE;
pub(crate) use supervisor::MOVE_PREFIX;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::protocol::DatabaseSettings;
use crate::write_queue::WriteQueue;

/// A handle to a node in this process. Clones close together.
#[derive(Clone)]
pub(crate) struct LocalNode {
    handle: Arc<Handle>,
}

struct Handle {
    core: Arc<ClusterCore>,
    slot: Slot,
    /// This handle does not keep the node open.
    is_weak: bool,
    serves_http: AtomicBool,
    /// Set if this handle runs the calls of another process.
    client_probe: OnceLock<Arc<ClientProbe>>,
    /// Set if that process is part of the active instance of `quorumlite run`.
    fence: OnceLock<Fence>,
    /// Holds the name of an in-memory node until `close` is called.
    memory: Mutex<Option<Arc<Claim>>>,
    /// The highest index that reads may have seen. Only other nodes can be behind it.
    read_upper_bound: AtomicU64,
    queue: Arc<WriteQueue>,
    lazy_timers: LazyTimers,
    closed: AtomicBool,
    /// Cancelled when closing has finished.
    ended: CancellationToken,
    /// Cancels this handle's reads.
    closing: Cancel,
    /// Running reads, including abandoned ones.
    reads: TaskTracker,
    /// Writes in flight.
    writes: TaskTracker,
    timeout: Duration,
    consistency: Consistency,
    runtime: env::Spawner,
}

impl LocalNode {
    fn new(
        core: Arc<ClusterCore>,
        slot: Slot,
        memory: Option<Arc<Claim>>,
        (timeout, consistency): (Duration, Consistency),
        is_weak: bool,
    ) -> LocalNode {
        LocalNode {
            handle: Arc::new(Handle {
                core,
                slot,
                is_weak,
                serves_http: AtomicBool::new(false),
                client_probe: OnceLock::new(),
                fence: OnceLock::new(),
                memory: Mutex::new(memory),
                read_upper_bound: AtomicU64::new(0),
                queue: Arc::default(),
                lazy_timers: LazyTimers::default(),
                closed: AtomicBool::new(false),
                ended: CancellationToken::new(),
                closing: Cancel::new(),
                reads: TaskTracker::new(),
                writes: TaskTracker::new(),
                timeout,
                consistency,
                runtime: env::Spawner::current(),
            }),
        }
    }

    /// A handle that does not keep the node open.
    pub(crate) fn weak(core: Arc<ClusterCore>, slot: Slot, config: &Config) -> LocalNode {
        LocalNode::new(core, slot, None, (config.timeout, config.consistency), true)
    }

    /// A [weak](LocalNode::weak) handle with the same defaults, which closes separately.
    pub(crate) fn another_weak(&self) -> LocalNode {
        let Handle { core, slot, timeout, consistency, .. } = &*self.handle;
        LocalNode::new(core.clone(), slot.clone(), None, (*timeout, *consistency), true)
    }

    /// Marks a new handle as that of an HTTP server, whose SQL must not write files.
    pub(crate) fn for_http(self) -> LocalNode {
        self.handle.serves_http.store(true, Ordering::Release);
        self
    }

    /// Marks a new handle as that of a client process that answers pings.
    pub(crate) fn set_client_probe(&self, probe: Arc<ClientProbe>) {
        _ = self.handle.client_probe.set(probe);
    }

    pub(crate) fn client_probe(&self) -> Option<&Arc<ClientProbe>> {
        self.handle.client_probe.get()
    }

    /// Makes all writes of a new handle conditional on `fence`.
    pub(crate) fn set_fence(&self, fence: Fence) {
        _ = self.handle.fence.set(fence);
    }

    pub(crate) fn fence(&self) -> Option<Fence> {
        self.handle.fence.get().copied()
    }

    /// Identifies a write of this handle.
    pub(crate) fn caller(&self, id: Option<ExternalId>) -> Caller {
        Caller { id, fence: self.fence() }
    }

    pub(crate) fn is_dial_out(&self) -> bool {
        self.handle.core.replica.is_dial_out()
    }

    pub(crate) fn serves_http(&self) -> bool {
        self.handle.serves_http.load(Ordering::Acquire)
    }

    pub(crate) fn core(&self) -> Result<&Arc<ClusterCore>> {
        if self.handle.closed.load(Ordering::Acquire) {
            return Err(Error::closed());
        }
        Ok(&self.handle.core)
    }

    /// Cancelled when this handle starts closing.
    pub(crate) fn closing(&self) -> &Cancel {
        &self.handle.closing
    }

    /// The reads that closing waits for.
    pub(crate) fn reads(&self) -> &TaskTracker {
        &self.handle.reads
    }

    /// The writes that closing waits for.
    pub(crate) fn writes(&self) -> &TaskTracker {
        &self.handle.writes
    }

    pub(crate) fn queue(&self) -> &Arc<WriteQueue> {
        &self.handle.queue
    }

    pub(crate) fn database_settings(&self) -> Result<DatabaseSettings> {
        let database = self.core()?.consensus.database();
        Ok(DatabaseSettings { feature_version: database.feature_version().load(Ordering::Acquire) })
    }

    pub(crate) fn lazy_timers(&self) -> &LazyTimers {
        &self.handle.lazy_timers
    }

    /// The runtime on which the node was opened.
    pub(crate) fn runtime(&self) -> &env::Spawner {
        &self.handle.runtime
    }

    #[cfg(test)]
    pub(crate) fn core_for_test(&self) -> &Arc<ClusterCore> {
        &self.handle.core
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        env::now() + self.timeout(timeout)
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or(self.handle.timeout).min(FOREVER)
    }

    /// The default consistency level.
    pub(crate) fn consistency(&self) -> Consistency {
        self.handle.consistency
    }

    /// The highest index that any handle of this node has written or read.
    pub(crate) fn position(&self) -> u64 {
        self.handle.core.replica.session_index.load(Ordering::Acquire)
    }

    pub(crate) fn advance_to(&self, index: u64) {
        // A needless store would invalidate the cache line on other cores.
        if index > self.position() {
            self.handle.core.replica.session_index.fetch_max(index, Ordering::AcqRel);
        }
    }

    /// As [`LocalNode::advance_to`], after a read whose state was at least that of `index`.
    pub(crate) fn record_read(&self, index: u64) {
        self.advance_to(index);
        let visible = self.handle.core.consensus.database().visible_index();
        if visible > index && !InjectedBug::StaleSessionIndex.is_active() {
            self.handle.read_upper_bound.fetch_max(visible, Ordering::AcqRel);
        }
    }

    /// The index that another node must have applied to keep this handle's reads monotonic.
    pub(crate) fn position_upper_bound(&self) -> u64 {
        self.position().max(self.handle.read_upper_bound.load(Ordering::Acquire))
    }

    /// See [`Node::close`](crate::Node::close).
    pub(crate) fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        // Release the name before the first poll, so that reopening it gives an empty database.
        drop(self.handle.memory.lock().take());
        let handle = self.handle.clone();
        boxed(async move {
            if !handle.closed.swap(true, Ordering::AcqRel) {
                // Also fires if the runtime drops the task.
                let ended = handle.ended.clone().drop_guard();
                let closing = handle.clone();
                handle.runtime.spawn(async move {
                    closing.close().await;
                    drop(closing);
                    drop(ended);
                });
            }
            handle.ended.cancelled().await;
            handle.queue.take_loss().map_or(Ok(()), Err)
        })
    }
}

impl Handle {
    async fn close(&self) {
        self.closing.close();
        self.reads.close();
        self.writes.close();
        let reads = env::timeout(CLOSE_WAIT, self.reads.wait());
        let writes = async {
            let ended = env::timeout(WRITES_WAIT, self.writes.wait()).await;
            // Step down now, so that a stuck read does not delay the failover.
            if !self.is_weak {
                self.core.step_down_if_last().await;
            }
            ended
        };
        let writes = async {
            self.queue.close().await;
            writes.await
        };
        if let (Err(_), _) | (_, Err(_)) = tokio::join!(reads, writes) {
            tracing::warn!("timed out waiting for running calls while closing");
        }
        if !self.is_weak {
            close(&self.core, &self.slot).await;
        }
    }
}

impl std::fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("node_id", &self.handle.core.replica.node_id())
            .finish_non_exhaustive()
    }
}

/// How long closing waits for cancelled reads.
const CLOSE_WAIT: Duration = Duration::from_secs(5);
/// How long closing waits for writes in flight. Without a leader they run until their deadlines.
const WRITES_WAIT: Duration = Duration::from_secs(2);

/// The directory's slot serializes opening and closing.
async fn close(core: &ClusterCore, slot: &Slot) {
    let _slot_guard = slot.lock().await;
    if core.drop_handle() {
        core.shutdown().await;
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        if !self.closed.swap(true, Ordering::AcqRel) && !self.is_weak {
            self.closing.close();
            let (core, slot, queue) = (self.core.clone(), self.slot.clone(), self.queue.clone());
            self.runtime.spawn(async move {
                queue.close().await;
                close(&core, &slot).await;
            });
        }
    }
}
