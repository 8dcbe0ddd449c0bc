//! [`LocalNode`]: the state of one handle to a node in this process: its lifetime, default options and
//! session position. Transactions, sessions, locks and backups are built on it.

mod lazy_timers;
mod open;
mod options;
mod read;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use lazy_timers::LazyTimers;
pub(crate) use lazy_timers::Timed;
pub use options::{ReadOptions, WriteOptions};
use quorumlite_base::boxed::boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::env::FOREVER;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::memory_folder::Claim;
use quorumlite_base::statement::{ExecuteResult, Statement};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, GroupedWrite, Slot};
use quorumlite_sqlite::Key;
pub(crate) use read::STREAM_IDLE;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::write_queue::{Entering, WriteQueue};

/// A handle to a node in this process. Clones share the session position and close together.
#[derive(Clone)]
pub(crate) struct LocalNode {
    handle: Arc<Handle>,
}

struct Handle {
    core: Arc<ClusterCore>,
    slot: Slot,
    /// It does not keep the node open: see [`crate::ipc`].
    is_weak: bool,
    /// Of a node in memory, until closing is asked for.
    memory: Mutex<Option<Arc<Claim>>>,
    /// The highest index that this handle has written or read.
    session: Arc<AtomicU64>,
    /// Up to where its reads may have seen more than that. The local copy never goes back, so only other nodes wait for it.
    read_upper_bound: AtomicU64,
    queue: Arc<WriteQueue>,
    lazy_timers: LazyTimers,
    closed: AtomicBool,
    /// Closing has ended.
    ended: CancellationToken,
    /// Ends the reads of this handle.
    closing: Cancel,
    /// Those that run, also where nobody waits for them any more.
    reads: TaskTracker,
    /// Those that are under way.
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
        config: &Config,
        is_weak: bool,
    ) -> LocalNode {
        let session = core.replica.replay_target.load(Ordering::Acquire);
        LocalNode {
            handle: Arc::new(Handle {
                core,
                slot,
                is_weak,
                memory: Mutex::new(memory),
                session: Arc::new(AtomicU64::new(session)),
                read_upper_bound: AtomicU64::new(0),
                queue: Arc::default(),
                lazy_timers: LazyTimers::default(),
                closed: AtomicBool::new(false),
                ended: CancellationToken::new(),
                closing: Cancel::new(),
                reads: TaskTracker::new(),
                writes: TaskTracker::new(),
                timeout: config.timeout,
                consistency: config.consistency,
                runtime: env::Spawner::current(),
            }),
        }
    }

    pub(crate) fn core(&self) -> Result<&Arc<ClusterCore>> {
        if self.handle.closed.load(Ordering::Acquire) {
            return Err(Error::closed());
        }
        Ok(&self.handle.core)
    }

    /// Ends what this handle reads.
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

    pub(crate) fn queue(&self) -> &WriteQueue {
        &self.handle.queue
    }

    /// Gives a write its position in the queue.
    pub(crate) fn enqueue(&self, statement: Statement, key: Option<&str>) -> Result<Entering> {
        let core = self.core()?;
        let key =
            key.map(|key| Key::of_write(key, std::slice::from_ref(&statement))).transpose()?;
        let Handle { queue, session, runtime, .. } = &*self.handle;
        queue.enter(GroupedWrite { statement, key }, core, session, runtime)
    }

    pub(crate) fn lazy_timers(&self) -> &LazyTimers {
        &self.handle.lazy_timers
    }

    /// What the node was opened on.
    pub(crate) fn runtime(&self) -> &env::Spawner {
        &self.handle.runtime
    }

    /// What lies below the handle.
    #[cfg(test)]
    pub(crate) fn core_of_test(&self) -> &Arc<ClusterCore> {
        &self.handle.core
    }

    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Instant {
        env::now() + self.timeout(timeout)
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or(self.handle.timeout).min(FOREVER)
    }

    /// The level of reads that name none.
    pub(crate) fn consistency(&self) -> Consistency {
        self.handle.consistency
    }

    /// The highest index that this handle has written or read.
    pub(crate) fn position(&self) -> u64 {
        self.handle.session.load(Ordering::Acquire)
    }

    pub(crate) fn advance_to(&self, index: u64) {
        // Reads on other cores need not fetch it again where it stays.
        if index > self.position() {
            self.handle.session.fetch_max(index, Ordering::AcqRel);
        }
    }

    /// As [`LocalNode::advance_to`], after a read whose state was at least that of `index`.
    pub(crate) fn record_read(&self, index: u64) {
        self.advance_to(index);
        let visible = self.handle.core.consensus.database().visible_index();
        if visible > index {
            self.handle.read_upper_bound.fetch_max(visible, Ordering::AcqRel);
        }
    }

    /// What another node must have applied to show this handle nothing older than it has seen.
    pub(crate) fn position_upper_bound(&self) -> u64 {
        self.position().max(self.handle.read_upper_bound.load(Ordering::Acquire))
    }

    /// The apply thread shares `statements`, where this node leads.
    pub(crate) async fn write(
        &self,
        statements: Arc<[Statement]>,
        options: WriteOptions,
    ) -> Result<Vec<ExecuteResult>> {
        let _in_flight = self.handle.writes.token();
        let core = self.core()?;
        if statements.is_empty() {
            return Ok(Vec::new());
        }
        let key = options.key.as_deref().map(|key| Key::of_write(key, &statements)).transpose()?;
        let deadline = self.deadline(options.timeout);
        let results = core.writes.execute(&statements, key.as_ref(), deadline).await;
        core.counters.wrote(&results);
        let seen = match &results {
            Ok(results) => results.last().map(|last| last.index),
            // The caller may look for what was in the way.
            Err(error) => error.index(),
        };
        if let Some(index) = seen {
            self.advance_to(index);
        }
        results
    }

    /// See [`Node::close`](crate::Node::close).
    pub(crate) fn close(&self) -> impl Future<Output = Result<()>> + Send + use<> {
        // At once: who opens the name next must not find the old content because closing had not begun yet.
        drop(self.handle.memory.lock().take());
        let handle = self.handle.clone();
        boxed(async move {
            if !handle.closed.swap(true, Ordering::AcqRel) {
                // Also where the task is dropped, with its runtime.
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
            // Others need not wait for a read that does not end.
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
            tracing::warn!("closing does not wait for calls any longer");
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

/// How long closing waits for reads that were told to end.
const CLOSE_WAIT: Duration = Duration::from_secs(5);
/// How long closing waits for writes that are under way: without a leader they may take until their
/// deadlines.
const WRITES_WAIT: Duration = Duration::from_secs(2);

/// Opening and closing take turns in the directory's slot.
async fn close(core: &ClusterCore, slot: &Slot) {
    let _place = slot.lock().await;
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
