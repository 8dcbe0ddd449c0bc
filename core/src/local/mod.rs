//! [`LocalNode`]: one handle's share in a node that runs in this process.

mod open;
mod read;
mod writes;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::error::Result;
use quorumlite_base::host::temporary_folder::Claim;
use quorumlite_base::metrics::Counters;
use quorumlite_base::settings::ConnectionSettings;
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, Slot};
use quorumlite_pages::MemoryGuard;
use quorumlite_sqlite::Pool;

use crate::handle::Handle;

/// A handle to a node in this process. Clones close together.
#[derive(Clone)]
pub(crate) struct LocalNode {
    inner: Arc<Inner>,
}

struct Inner {
    handle: Handle,
    core: Arc<ClusterCore>,
    slot: Slot,
    /// This handle does not keep the node open.
    is_weak: bool,
    /// Holds the name of an in-memory node until `close` is called.
    memory: Mutex<Option<Arc<Claim>>>,
    settings: ConnectionSettings,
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
            inner: Arc::new(Inner {
                handle: Handle::new(defaults.timeout),
                core,
                slot,
                is_weak,
                memory: Mutex::new(memory),
                settings: defaults.settings,
            }),
        }
    }

    /// A handle that does not keep the node open.
    pub(crate) fn weak(core: Arc<ClusterCore>, slot: Slot, config: &Config) -> LocalNode {
        LocalNode::new(core, slot, None, Defaults::of(config), true)
    }

    /// A [weak](LocalNode::weak) handle with the same defaults, which closes separately.
    pub(crate) fn another_weak(&self) -> LocalNode {
        let Inner { handle, core, slot, settings, .. } = &*self.inner;
        let defaults = Defaults { timeout: handle.timeout(None), settings: *settings };
        LocalNode::new(core.clone(), slot.clone(), None, defaults, true)
    }

    pub(crate) fn is_dial_out(&self) -> bool {
        self.inner.core.replica.is_dial_out()
    }

    pub(crate) fn core(&self) -> Result<&Arc<ClusterCore>> {
        self.handle().check_open()?;
        Ok(&self.inner.core)
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.inner.handle
    }

    pub(crate) fn pool(&self) -> &Arc<Pool> {
        &self.inner.core.reads.pool
    }

    pub(crate) fn shared(&self) -> MemoryGuard {
        self.inner.core.consensus.store().memory()
    }

    pub(crate) fn counters(&self) -> &Counters {
        self.inner.core.counters()
    }

    /// The default settings of its SQL.
    pub(crate) fn settings(&self) -> ConnectionSettings {
        self.inner.settings
    }

    pub(crate) fn default_database(&self) -> String {
        self.inner.core.replica.identity.default_database()
    }

    pub(crate) fn has_token(&self) -> bool {
        self.inner.core.replica.identity.token().is_some()
    }

    /// Makes later reads at `session` include the log index `index`.
    pub(crate) fn advance_to(&self, index: u64) {
        self.shared().session_index.fetch_max(index, Ordering::SeqCst);
    }

    /// See [`Node::close`](crate::Node::close).
    pub(crate) fn close(&self) -> Boxed<'static, Result<()>> {
        // Release the name before the first poll, so that reopening it gives an empty database.
        drop(self.inner.memory.lock().take());
        let inner = self.inner.clone();
        boxed(async move {
            if let Some(ended) = inner.handle.begin_closing() {
                let closing = inner.clone();
                inner.handle.runtime.spawn(async move {
                    closing.close().await;
                    drop(closing);
                    drop(ended);
                });
            }
            inner.handle.closed().await?;
            inner.core.backups.take_loss().map_or(Ok(()), Err)
        })
    }
}

impl Inner {
    async fn close(&self) {
        self.handle.closing.close();
        self.handle.drain().await;
        if !self.is_weak {
            self.core.step_down_if_last().await;
            close(&self.core, &self.slot).await;
        }
    }
}

impl std::fmt::Debug for LocalNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("node_id", &self.inner.core.replica.node_id())
            .finish_non_exhaustive()
    }
}

/// The directory's slot serializes opening and closing.
async fn close(core: &ClusterCore, slot: &Slot) {
    let _slot_guard = slot.lock().await;
    if core.drop_handle() {
        core.shutdown().await;
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if self.handle.begin_closing().is_some() && !self.is_weak {
            self.handle.closing.close();
            let core = self.core.clone();
            let slot = self.slot.clone();
            let queue = self.handle.queue.clone();
            self.handle.runtime.spawn(async move {
                queue.close().await;
                close(&core, &slot).await;
            });
        }
    }
}
