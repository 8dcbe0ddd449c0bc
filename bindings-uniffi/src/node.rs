//! [`NativeNode`]: the core's `Node`. Each verb runs as an operation of its own.

use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::time::Duration;

use quorumlite::host::absolute;
use quorumlite::{LoadOptions, Node, VoterPolicy, WriteOptions};
use tokio::sync::watch;

use crate::backup::BackupSummary;
use crate::cancellation::Cancellation;
use crate::config::{ReadOptions, seconds};
use crate::events::NativeEvents;
use crate::generated::{Config, ContentHash, Member, Status};
use crate::operation::{Result, abandonable, detachable};
use crate::queue::NativeQueuedWrite;
use crate::runtime::{forget, remember, runtime};
use crate::session::{NativeSession, ScriptSummary, SessionOptions};
use crate::stream::NativeStream;
use crate::transaction::{NativeAttempts, TransactionOptions};
use crate::value::{ExecuteResult, Rows, Statement};

/// The native handle of a node. When it is dropped without `shutdown`, it closes in the background.
#[derive(uniffi::Object)]
pub struct NativeNode {
    pub(crate) node: Node,
    key: u64,
    /// Made by the first `shutdown`; its sender goes when the node is closed.
    ending: OnceLock<watch::Receiver<()>>,
    /// What closing had to say; told once.
    closed: Arc<Mutex<quorumlite::Result<()>>>,
}

/// The longest time that `close_within` may be asked to wait.
const LONGEST: Duration = Duration::from_secs(3600);

/// Opens a node. Cancelled, it closes again what it has begun to open, and gives none.
///
/// # Errors
/// `Config` for wrong options, and those of the core's `Node::open`.
#[uniffi::export]
pub async fn open_node(
    config: Config,
    cancellation: Arc<Cancellation>,
) -> Result<Option<Arc<NativeNode>>> {
    let config = quorumlite::Config::try_from(config)?;
    let node = cancellation.unless(abandonable(Node::open(config))).await?;
    Ok(node.map(|node| {
        let key = remember(node.clone());
        let closed = Arc::new(Mutex::new(Ok(())));
        Arc::new(NativeNode { node, key, ending: OnceLock::new(), closed })
    }))
}

impl Drop for NativeNode {
    fn drop(&mut self) {
        if let Some(node) = forget(self.key)
            && let Ok(runtime) = runtime()
        {
            runtime.spawn(async move { node.close().await });
        }
    }
}

fn write_options(timeout: Option<f64>, key: Option<String>) -> quorumlite::Result<WriteOptions> {
    Ok(WriteOptions { timeout: seconds("timeout", timeout)?, key })
}

/// A call of which nobody waits for the end is carried out, whole; only those that take a
/// `Cancellation` end by it. Timeouts are in seconds, and by default the node's.
#[uniffi::export]
impl NativeNode {
    /// Runs one write, and returns when it is committed and applied.
    pub async fn execute(
        &self,
        statement: Statement,
        timeout: Option<f64>,
        key: Option<String>,
    ) -> Result<ExecuteResult> {
        let (node, options) = (self.node.clone(), write_options(timeout, key)?);
        let work = async move { node.execute_with(statement.into(), options).await };
        detachable(work).await.map(Into::into)
    }

    /// Runs several statements as one write, all or nothing, with a result for each.
    pub async fn execute_batch(
        &self,
        statements: Vec<Statement>,
        timeout: Option<f64>,
        key: Option<String>,
    ) -> Result<Vec<ExecuteResult>> {
        let (node, options) = (self.node.clone(), write_options(timeout, key)?);
        let statements = statements.into_iter().map(Into::into).collect();
        let work = async move { node.execute_batch_with(statements, options).await };
        Ok(detachable(work).await?.into_iter().map(Into::into).collect())
    }

    /// Takes a write into the queue. `timeout` limits the wait for space; after it, nothing is written.
    pub async fn enqueue(
        &self,
        statement: Statement,
        timeout: Option<f64>,
        key: Option<String>,
    ) -> Result<Arc<NativeQueuedWrite>> {
        let options = write_options(timeout, key)?;
        let taken = self.node.enqueue_with(statement.into(), options);
        abandonable(taken).await.map(NativeQueuedWrite::new)
    }

    /// Waits until all that was enqueued before has its result.
    pub async fn flush(&self, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.flush(timeout).await }).await
    }

    /// Reads. Cancelled, the read ends at once, here or on the leader, and gives none.
    pub async fn query(
        &self,
        statement: Statement,
        options: ReadOptions,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<Rows>> {
        let (node, options) = (self.node.clone(), options.try_into()?);
        let work = async move { node.query_with(statement.into(), options).await };
        Ok(cancellation.unless(abandonable(work)).await?.map(Into::into))
    }

    /// Begins to read a result of any size. Cancelled, the read ends, and gives none.
    pub async fn query_stream(
        self: Arc<Self>,
        statement: Statement,
        options: ReadOptions,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<Arc<NativeStream>>> {
        let (node, options) = (self.node.clone(), options.try_into()?);
        let work = async move { node.query_stream(statement.into(), options).await };
        let rows = cancellation.unless(abandonable(work)).await?;
        Ok(rows.map(|rows| NativeStream::new(rows, Some(self))))
    }

    /// Begins a transaction as often as it takes.
    pub fn attempts(self: Arc<Self>, options: TransactionOptions) -> Result<Arc<NativeAttempts>> {
        let attempts = self.node.attempts(options.try_into()?);
        Ok(NativeAttempts::new(attempts, self))
    }

    /// Opens a session, in which BEGIN, COMMIT and their like are statements.
    pub fn session(self: Arc<Self>, options: SessionOptions) -> Result<Arc<NativeSession>> {
        let session = self.node.session(options.try_into()?)?;
        Ok(NativeSession::new(session, self))
    }

    /// Runs many statements in one text.
    pub async fn execute_script(
        &self,
        script: String,
        timeout: Option<f64>,
    ) -> Result<ScriptSummary> {
        let (node, options) = (self.node.clone(), write_options(timeout, None)?);
        detachable(async move { node.execute_script(script, options).await }).await.map(Into::into)
    }

    /// Runs many statements from a file.
    pub async fn execute_script_file(
        &self,
        path: String,
        timeout: Option<f64>,
    ) -> Result<ScriptSummary> {
        let (node, options) = (self.node.clone(), write_options(timeout, None)?);
        let work = async move { node.execute_script_file(path, options).await };
        detachable(work).await.map(Into::into)
    }

    /// Replaces the whole content by that of a file. Cancelled in time, it leaves what was there.
    pub async fn load(
        &self,
        path: String,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<BackupSummary>> {
        let (node, path) = (self.node.clone(), absolute(path.into()));
        let work = async move { node.load(path, LoadOptions::default()).await };
        Ok(cancellation.unless(abandonable(work)).await?.map(Into::into))
    }

    /// What this node knows about itself and its cluster; never waits.
    pub fn status(&self) -> Result<Status> {
        Ok(self.node.status()?.into())
    }

    /// What happens on this node and in its cluster from now on; first who leads, and what is wrong.
    pub fn events(&self) -> Result<Arc<NativeEvents>> {
        Ok(NativeEvents::new(self.node.events()?))
    }

    /// This node's metrics in Prometheus's text format; never waits.
    pub fn metrics_text(&self) -> Result<String> {
        Ok(self.node.metrics_text()?)
    }

    /// The members, each asked whether it answers and what it has applied.
    pub async fn members(&self) -> Result<Vec<Member>> {
        let node = self.node.clone();
        let members = detachable(async move { node.members().await }).await?;
        Ok(members.into_iter().map(Into::into).collect())
    }

    /// Waits until some node leads, and returns its id.
    pub async fn wait_for_leader(&self, timeout: Option<f64>) -> Result<String> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.wait_for_leader(timeout).await }).await
    }

    /// Hands leadership to another voter, and returns when it leads.
    pub async fn transfer_leadership(&self, node_id: String, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.transfer_leadership(&node_id, timeout).await }).await
    }

    /// Gives a learner a vote, once it has caught up.
    pub async fn promote(&self, node_id: String, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.promote(&node_id, timeout).await }).await
    }

    /// Makes a voter a learner, until it is promoted again.
    pub async fn demote(&self, node_id: String, force: bool, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.demote(&node_id, force, timeout).await }).await
    }

    /// Removes a member from the cluster.
    pub async fn remove_member(
        &self,
        node_id: String,
        force: bool,
        timeout: Option<f64>,
    ) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.remove_member(&node_id, force, timeout).await }).await
    }

    /// Removes this node from its cluster.
    pub async fn leave(&self, force: bool, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.leave(force, timeout).await }).await
    }

    /// Has the cluster keep so many voters by itself, or with none no longer.
    pub async fn keep_voters(
        &self,
        voters: Option<u32>,
        replace_after: Option<f64>,
        remove_after: Option<f64>,
        timeout: Option<f64>,
    ) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        let mut policy = voters.map(VoterPolicy::new);
        if let Some(away) = seconds("replace_after", replace_after)? {
            policy = policy.map(|policy| policy.replace_after(away));
        }
        if let Some(away) = seconds("remove_after", remove_after)? {
            policy = policy.map(|policy| policy.remove_after(away));
        }
        detachable(async move { node.keep_voters(policy, timeout).await }).await
    }

    /// Takes back, on all nodes, the commands at a log index that no node could apply.
    pub async fn void_command(&self, index: u64, force: bool, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.void_command(index, force, timeout).await }).await
    }

    /// Tries the command before which this node has halted once more, on this node alone.
    pub async fn retry_apply(&self, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.retry_apply(timeout).await }).await
    }

    /// Lets the time of commands go back to the leader's clock, which it was ahead of.
    pub async fn reset_clock(&self, timeout: Option<f64>) -> Result<()> {
        let (node, timeout) = (self.node.clone(), seconds("timeout", timeout)?);
        detachable(async move { node.reset_clock(timeout).await }).await
    }

    /// A hash of the local database's content, and the applied index that it belongs to.
    pub async fn content_hash(&self) -> Result<ContentHash> {
        let node = self.node.clone();
        detachable(async move { node.content_hash().await }).await.map(Into::into)
    }

    /// Closes: stops the node, unless another handle has it open, and releases its directory.
    /// Again is harmless, and waits for the same end. (`close` is UniFFI's name of the destructor.)
    pub async fn shutdown(&self) -> Result<()> {
        let mut ending = self.ending()?;
        // Nothing is ever sent: it fails when the sender has gone.
        let _ = ending.changed().await;
        self.take_loss()
    }

    /// Like `shutdown`, but blocks the calling thread, for at most so many seconds (and never more
    /// than an hour). Tells whether the node is closed; if not, it goes on closing.
    pub fn close_within(&self, seconds: f64) -> Result<bool> {
        let bound = Duration::try_from_secs_f64(seconds).unwrap_or_default().min(LONGEST);
        let mut ending = self.ending()?;
        if ending.has_changed().is_err() {
            return self.take_loss().map(|()| true);
        }
        let (running, ended) = mpsc::channel::<()>();
        runtime()?.spawn(async move {
            let _ = ending.changed().await;
            drop(running);
        });
        let closed = ended.recv_timeout(bound) == Err(mpsc::RecvTimeoutError::Disconnected);
        self.take_loss().map(|()| closed)
    }
}

impl NativeNode {
    /// What was lost by closing, the first time.
    fn take_loss(&self) -> Result<()> {
        let mut closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(std::mem::replace(&mut *closed, Ok(()))?)
    }

    /// Starts to close, the first time.
    fn ending(&self) -> Result<watch::Receiver<()>> {
        let runtime = runtime()?;
        let ending = self.ending.get_or_init(|| {
            let (running, ended) = watch::channel(());
            let (node, key, closed) = (self.node.clone(), self.key, self.closed.clone());
            runtime.spawn(async move {
                *closed.lock().unwrap_or_else(PoisonError::into_inner) = node.close().await;
                forget(key);
                drop(running);
            });
            ended
        });
        Ok(ending.clone())
    }
}
