//! [`LocalNode`]: the state of one handle to a node in this process: its lifetime, default options
//! and write queue.

mod open;
mod read;
mod writes;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::temporary_folder::Claim;
use quorumlite_base::metrics::Counters;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, Slot};
use quorumlite_pages::MemoryGuard;
use quorumlite_sqlite::Pool;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::handle::write_queue::WriteQueues;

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
    /// Holds the name of an in-memory node until `close` is called.
    memory: Mutex<Option<Arc<Claim>>>,
    queue: Arc<WriteQueues>,
    closed: AtomicBool,
    /// Cancelled when closing has finished.
    ended: CancellationToken,
    /// Cancels this handle's reads.
    closing: Cancel,
    /// Writes in flight.
    writes: TaskTracker,
    defaults: Defaults,
    runtime: env::Spawner,
}

/// The options that each handle has for itself.
#[derive(Clone, Copy)]
struct Defaults {
    timeout: Duration,
    settings: ConnectionSettings,
}

impl Defaults {
    fn of(config: &Config) -> Defaults {
        let settings = config.settings();
        Defaults { timeout: config.timeout, settings }
    }
}

impl LocalNode {
    fn new(
        core: Arc<ClusterCore>,
        slot: Slot,
        memory: Option<Arc<Claim>>,
        defaults: Defaults,
        is_weak: bool,
    ) -> LocalNode {
        LocalNode {
            handle: Arc::new(Handle {
                core,
                slot,
                is_weak,
                memory: Mutex::new(memory),
                queue: Arc::default(),
                closed: AtomicBool::new(false),
                ended: CancellationToken::new(),
                closing: Cancel::new(),
                writes: TaskTracker::new(),
                defaults,
                runtime: env::Spawner::current(),
            }),
        }
    }

    /// A handle that does not keep the node open.
    pub(crate) fn weak(core: Arc<ClusterCore>, slot: Slot, config: &Config) -> LocalNode {
        LocalNode::new(core, slot, None, Defaults::of(config), true)
    }

    /// A [weak](LocalNode::weak) handle with the same defaults, which closes separately.
    pub(crate) fn another_weak(&self) -> LocalNode {
        let Handle { core, slot, defaults, .. } = &*self.handle;
        LocalNode::new(core.clone(), slot.clone(), None, *defaults, true)
    }

    pub(crate) fn is_dial_out(&self) -> bool {
        self.handle.core.replica.is_dial_out()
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

    /// The writes that closing waits for.
    pub(crate) fn writes(&self) -> &TaskTracker {
        &self.handle.writes
    }

    pub(crate) fn queue(&self) -> &Arc<WriteQueues> {
        &self.handle.queue
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.handle.core.reads.pool
    }

    pub(crate) fn shared(&self) -> MemoryGuard {
        self.handle.core.consensus.store().memory()
    }

    pub(crate) fn counters(&self) -> &Counters {
        self.handle.core.counters()
    }

    /// The default settings of its SQL.
    pub(crate) fn settings(&self) -> ConnectionSettings {
        self.handle.defaults.settings
    }

    pub(crate) fn default_database(&self) -> String {
        self.handle.core.replica.identity.default_database()
    }

    pub(crate) fn has_token(&self) -> bool {
        self.handle.core.replica.identity.token().is_some()
    }

    /// The runtime on which the node was opened.
    pub(crate) fn runtime(&self) -> &env::Spawner {
        &self.handle.runtime
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        env::now() + self.timeout(timeout)
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or(self.handle.defaults.timeout).min(FOREVER)
    }

    /// Makes later reads at `session` include the log index `index`.
    pub(crate) fn advance_to(&self, index: u64) {
        self.shared().session_index.fetch_max(index, Ordering::SeqCst);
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
            let loss = handle.queue.take_loss().or_else(|| handle.core.backups.take_loss());
            loss.map_or(Ok(()), Err)
        })
    }
}

impl Handle {
    async fn close(&self) {
        self.closing.close();
        self.queue.close().await;
        self.writes.close();
        if env::timeout(WRITES_WAIT, self.writes.wait()).await.is_err() {
            tracing::warn!("timed out waiting for running calls while closing");
        }
        if !self.is_weak {
            self.core.step_down_if_last().await;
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
            let core = self.core.clone();
            let slot = self.slot.clone();
            let queue = self.queue.clone();
            self.runtime.spawn(async move {
                queue.close().await;
                close(&core, &slot).await;
            });
        }
    }
}
