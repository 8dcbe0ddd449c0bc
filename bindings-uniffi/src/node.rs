//! [`NativeNode`]: the core's `Node`. Each async call runs in its own task.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::time::Duration;

use quorumlite::{Node, VoterPolicy};
use quorumlite_ffi::SqlHandle;
use tokio::sync::watch;

use crate::cancellation::Cancellation;
use crate::config::seconds;
use crate::events::NativeEvents;
use crate::generated::{Config, Status, WriteOptions};
use crate::operation::{Result, cancellable, detachable};
use crate::queue::NativeQueuedWrite;
use crate::runtime::{register, runtime, unregister};
use crate::targets::{Object, Registration, Target};
use crate::value::Statement;

/// The native handle of a node, or of one of its databases. A node that is dropped without
/// `shutdown` closes in the background.
#[derive(uniffi::Object)]
pub struct NativeNode {
    pub(crate) node: Node,
    /// The key among the open nodes, or 0 if the node is borrowed.
    key: u64,
    registration: Registration,
    /// Set by the first `shutdown`. Its sender is dropped once the node has closed.
    closing: OnceLock<watch::Receiver<()>>,
    /// The result of closing. An error is reported only once.
    close_result: Arc<Mutex<quorumlite::Result<()>>>,
}

/// The longest time that `close_within` may be asked to wait.
const MAX_CLOSE_TIMEOUT: Duration = Duration::from_secs(3600);

/// Opens a node. If cancelled, closes the partly opened node and returns `None`.
///
/// # Errors
/// `Config` for invalid options, and those of the core's `Node::open`.
#[uniffi::export]
pub async fn open_node(
    config: Config,
    cancellation: Arc<Cancellation>,
) -> Result<Option<Arc<NativeNode>>> {
    install_http();
    let config = quorumlite::Config::try_from(config)?;
    let node = cancellation.run(cancellable(Node::open(config))).await?;
    Ok(node.map(NativeNode::owned))
}

pub(crate) fn install_http() {
    #[cfg(all(feature = "http", not(any(target_os = "android", target_os = "ios"))))]
    quorumlite_http::install();
}

impl Drop for NativeNode {
    fn drop(&mut self) {
        if let Some(node) = unregister(self.key)
            && let Ok(runtime) = runtime()
        {
            runtime.spawn(async move { node.close().await });
        }
    }
}

/// A call runs to completion even if its caller stops waiting, unless it takes a `Cancellation`.
/// Timeouts are in seconds and default to the node's.
#[uniffi::export]
impl NativeNode {
    /// Queues a write. If the queue stays full for `timeout`, nothing is written.
    pub async fn enqueue(
        &self,
        statement: Statement,
        options: WriteOptions,
    ) -> Result<Arc<NativeQueuedWrite>> {
        let options = options.try_into()?;
        let enqueued = self.node.enqueue_with(statement.into(), options);
        cancellable(enqueued).await.map(NativeQueuedWrite::new)
    }

    /// The key for SQL calls.
    pub fn sql_key(self: Arc<Self>) -> u64 {
        let sql = SqlHandle::Database(self.node.clone().into());
        let node = Arc::<Self>::downgrade(&self);
        self.registration.key(Target { object: Object::Sql(sql), node: Some(node) })
    }

    /// Whether this handle is closed, also by `sign_out`.
    pub fn is_closed(&self) -> bool {
        self.node.is_closed()
    }

    /// Whether this process runs the node.
    pub fn is_owner(&self) -> bool {
        self.node.is_owner()
    }

    /// Returns the state of this node and its cluster, without waiting.
    pub fn status(&self) -> Result<Status> {
        Ok(self.node.status()?.into())
    }

    /// Streams node and cluster events, starting with the current leader and failures.
    pub fn events(&self) -> Result<Arc<NativeEvents>> {
        Ok(NativeEvents::new(self.node.events()?))
    }

    /// This node's metrics in Prometheus's text format; never waits.
    pub fn metrics_text(&self) -> Result<String> {
        Ok(self.node.metrics_text()?)
    }

    /// Sets the number of voters that the cluster maintains; `None` disables this.
    pub async fn keep_voters(
        &self,
        voters: Option<u32>,
        replace_after: Option<f64>,
        remove_after: Option<f64>,
        timeout: Option<f64>,
    ) -> Result<()> {
        let node = self.node.clone();
        let timeout = seconds("timeout", timeout)?;
        let mut policy = voters.map(VoterPolicy::new);
        if let Some(delay) = seconds("replace_after", replace_after)? {
            policy = policy.map(|policy| policy.replace_after(delay));
        }
        if let Some(delay) = seconds("remove_after", remove_after)? {
            policy = policy.map(|policy| policy.remove_after(delay));
        }
        detachable(async move { node.keep_voters(policy, timeout).await }).await
    }

    /// Stops the node and releases its directory, unless another handle has it open. Repeated calls
    /// wait for the same shutdown. (UniFFI reserves the name `close`.)
    pub async fn shutdown(&self) -> Result<()> {
        let mut closing = self.start_closing()?;
        // Nothing is sent: this returns when the sender is dropped.
        let _ = closing.changed().await;
        self.take_close_error()
    }

    /// Like `shutdown`, but blocks for up to `seconds` (at most an hour). Returns whether the node
    /// has closed; if not, closing continues in the background.
    pub fn close_within(&self, seconds: f64) -> Result<bool> {
        let timeout =
            Duration::try_from_secs_f64(seconds).unwrap_or_default().min(MAX_CLOSE_TIMEOUT);
        let mut closing = self.start_closing()?;
        if closing.has_changed().is_err() {
            return self.take_close_error().map(|()| true);
        }
        let (running, ended) = mpsc::channel::<()>();
        runtime()?.spawn(async move {
            let _ = closing.changed().await;
            drop(running);
        });
        let closed = ended.recv_timeout(timeout) == Err(mpsc::RecvTimeoutError::Disconnected);
        self.take_close_error().map(|()| closed)
    }
}

impl NativeNode {
    fn new(key: u64, node: Node, closing: OnceLock<watch::Receiver<()>>) -> Arc<Self> {
        let registration = Registration::default();
        let close_result = Arc::new(Mutex::new(Ok(())));
        Arc::new(NativeNode { node, key, registration, closing, close_result })
    }

    /// A handle that closes `node`, at the latest when the process exits.
    pub(crate) fn owned(node: Node) -> Arc<Self> {
        NativeNode::new(register(node.clone()), node, OnceLock::new())
    }

    /// A handle whose closing and dropping leave `node` open.
    pub(crate) fn borrowed(node: Node) -> Arc<Self> {
        NativeNode::new(0, node, watch::channel(()).1.into())
    }

    /// Returns any error from closing, once.
    fn take_close_error(&self) -> Result<()> {
        let mut result = self.close_result.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(std::mem::replace(&mut *result, Ok(()))?)
    }

    /// Starts closing on the first call. The channel closes when the node has closed.
    fn start_closing(&self) -> Result<watch::Receiver<()>> {
        let runtime = runtime()?;
        let closing = self.closing.get_or_init(|| {
            let (running, ended) = watch::channel(());
            let node = self.node.clone();
            let key = self.key;
            let result = self.close_result.clone();
            runtime.spawn(async move {
                *result.lock().unwrap_or_else(PoisonError::into_inner) = node.close().await;
                unregister(key);
                drop(running);
            });
            ended
        });
        Ok(closing.clone())
    }
}
