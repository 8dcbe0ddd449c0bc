//! [`Dispatcher`]: the task that tells live queries which tables were written.
//!
//! Every write is signalled after it is visible, so a query that subscribes before it reads misses
//! none. Dependencies may be wrong if they were compiled for another schema than the statement ran
//! on. That schema change is signalled too: it closes all channels, and every query then subscribes
//! and reads again.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::ClusterCore;
use quorumlite_sqlite::{Dependencies, Dependency};
use tokio::sync::watch;

use crate::local::LocalNode;

/// Writes that cannot be compiled within this time count as changing everything.
const COMPILE_TIMEOUT: Duration = Duration::from_secs(5);

type Channels = Arc<Mutex<BTreeMap<Dependency, watch::Sender<()>>>>;

/// The dispatcher of a node handle, which exists only while the handle has live queries.
#[derive(Default)]
pub(crate) struct LazyDispatcher(Mutex<Weak<Dispatcher>>);

impl LazyDispatcher {
    pub(super) fn get_or_start(&self, node: &LocalNode) -> Result<Arc<Dispatcher>> {
        let mut current = self.0.lock();
        if let Some(dispatcher) = current.upgrade() {
            return Ok(dispatcher);
        }
        let dispatcher = Arc::new(Dispatcher::start(node)?);
        *current = Arc::downgrade(&dispatcher);
        Ok(dispatcher)
    }

    #[cfg(test)]
    pub(crate) fn is_running(&self) -> bool {
        self.0.lock().strong_count() > 0
    }
}

/// Dropping this stops the task.
pub(super) struct Dispatcher {
    channels: Channels,
    /// Cancelled, with the cause, when the node closes or fails.
    pub(super) stopped: Cancel,
}

impl Dispatcher {
    fn start(node: &LocalNode) -> Result<Dispatcher> {
        let core = node.core()?;
        let (channels, stopped) = (Channels::default(), Cancel::child([node.closing()]));
        let task = Task {
            core: core.clone(),
            channels: channels.clone(),
            stopped: stopped.clone(),
            index: core.consensus.database().applied_index(),
            compiled: HashMap::new(),
        };
        node.runtime().spawn(task.run());
        Ok(Dispatcher { channels, stopped })
    }

    /// A channel that signals later changes of `dependency`, and closes if anything may have changed.
    pub(super) fn subscribe(&self, dependency: Dependency) -> watch::Receiver<()> {
        self.channels.lock().entry(dependency).or_insert_with(|| watch::channel(()).0).subscribe()
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        self.stopped.close();
    }
}

struct Task {
    core: Arc<ClusterCore>,
    channels: Channels,
    stopped: Cancel,
    /// All writes up to this log index were signalled.
    index: u64,
    /// What each SQL text changes. Cleared whenever the write history is, which bounds its size.
    compiled: HashMap<Arc<str>, Dependencies>,
}

impl Task {
    async fn run(mut self) {
        let (consensus, stopped) = (self.core.consensus.clone(), self.stopped.clone());
        let work = async {
            tokio::select! {
                biased;
                cause = consensus.stopped() => Ok(cause),
                cause = self.dispatch() => Ok(cause),
            }
        };
        if let Ok(cause) = stopped.unless(work).await {
            stopped.fail(cause);
        }
    }

    /// Signals writes until the apply thread exits, and returns the cause.
    async fn dispatch(&mut self) -> Error {
        let mut applied = self.core.consensus.apply.applied();
        applied.mark_changed();
        while applied.changed().await.is_ok() {
            if self.signal_new_writes().await.is_none() {
                self.compiled.clear();
                self.channels.lock().clear();
            }
        }
        self.core.consensus.stopped().await
    }

    /// Returns `None` if the writes may have changed anything.
    async fn signal_new_writes(&mut self) -> Option<()> {
        let database = self.core.consensus.database();
        // The index is read first, so a write that is not yet visible is listed again next time.
        let previous = std::mem::replace(&mut self.index, database.applied_index());
        let texts = database.written_since(previous)?;
        self.compile(&texts).await.ok()?;
        let channels = self.channels.lock();
        for sql in &texts {
            for dependency in self.compiled.get(sql)? {
                if *dependency == Dependency::Schema {
                    return None;
                }
                if let Some(channel) = channels.get(dependency) {
                    channel.send_replace(());
                }
            }
        }
        Some(())
    }

    /// Adds the missing `texts` to `compiled`.
    async fn compile(&mut self, texts: &[Arc<str>]) -> Result<()> {
        let missing: Vec<Arc<str>> =
            texts.iter().filter(|sql| !self.compiled.contains_key(*sql)).cloned().collect();
        if missing.is_empty() {
            return Ok(());
        }
        let (reads, deadline) = (&self.core.reads, env::now() + COMPILE_TIMEOUT);
        let compiled = reads
            .on_reader(deadline, &self.stopped, (), move |readers, cancel, _permit| {
                readers.write_dependencies(&missing, deadline, cancel)
            })
            .await?;
        self.compiled.extend(compiled);
        Ok(())
    }
}
