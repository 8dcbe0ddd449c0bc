//! [`Client`]: what the owner keeps for one handle in another process.

use std::any::Any;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::callbacks::Callbacks;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::callbacks::Invocations;
use super::handover::Handover;
use crate::local::{ClientProbe, LocalNode};
use crate::node::Node;
use crate::protocol::{
    CallbackSet, Claim, ClaimAction, ClaimSet, Empty, Hello, MAX_DIRECT, Outbox, Reply, frame,
    reply,
};

/// The limit on a client's objects, on its long polls, and on its other calls in flight.
const MAX_OPEN: usize = 100_000;
/// How many cancellations of unknown calls are kept. Most are for calls that have just ended.
const MAX_EARLY_CANCELS: usize = 256;
/// How long the owner tries to release the locks of a client that is gone. They expire otherwise.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Shared by the client's connections.
pub(super) struct Client {
    /// A handle with the client's defaults, which closes when it disconnects.
    pub(super) node: Node,
    /// The backend of `node`.
    pub(super) local: LocalNode,
    pub(super) claims: Claims,
    pub(super) handover: Arc<Handover>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) invocations: Arc<Invocations>,
    /// Cancelled by [`Client::disconnect`].
    pub(super) ended: Cancel,
    /// The client's calls and threads.
    pub(super) tasks: TaskTracker,
    pub(super) thread_permits: Arc<Semaphore>,
    call_permits: Semaphore,
    long_poll_permits: Semaphore,
    /// [`Hello::position`].
    position: u64,
    next_object: AtomicU64,
    objects: Mutex<HashMap<u64, Arc<dyn Any + Send + Sync>>>,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    running: HashMap<u64, Cancel>,
    /// A cancellation uses the main connection, so it can overtake a direct call.
    cancelled_early: VecDeque<u64>,
}

impl Client {
    pub(super) fn new(
        local: LocalNode,
        hello: Hello,
        outbox: Arc<Outbox>,
        handover: Arc<Handover>,
    ) -> Client {
        if let Some(fence) = hello.fence {
            local.set_fence(fence);
        }
        if hello.answers_pings {
            let (outbox, ping) = (outbox.clone(), frame(&Reply::from(reply::Body::Ping(Empty {}))));
            local.set_client_probe(ClientProbe::new(hello.pid, move || {
                _ = outbox.send(ping.clone())
            }));
        }
        Client {
            node: Node::new(local.clone()),
            local,
            claims: Claims::new(hello.claims),
            handover,
            invocations: Invocations::new(outbox.clone()),
            outbox,
            ended: Cancel::new(),
            tasks: TaskTracker::new(),
            thread_permits: Arc::new(Semaphore::new(MAX_DIRECT)),
            call_permits: Semaphore::new(MAX_OPEN),
            long_poll_permits: Semaphore::new(MAX_OPEN),
            position: hello.position,
            next_object: AtomicU64::new(1),
            objects: Mutex::default(),
            calls: Mutex::default(),
        }
    }

    /// Stores an object until the client releases it or disconnects. Returns its ID, never 0. The
    /// handler must not wait or fail afterwards, or the client might never learn the ID.
    pub(super) fn insert<T: Any + Send + Sync>(&self, object: Arc<T>) -> u64 {
        let id = self.next_object.fetch_add(1, Ordering::Relaxed);
        let mut objects = self.objects.lock();
        if !self.ended.ended() {
            objects.insert(id, object);
        }
        id
    }

    /// Fails with `Closed` if there is no such object of this type.
    pub(super) fn get<T: Any + Send + Sync>(&self, id: u64) -> Result<Arc<T>> {
        let object = self.objects.lock().get(&id).cloned();
        object.and_then(|object| object.downcast().ok()).ok_or_else(Error::closed)
    }

    /// Drops an object, if it exists.
    pub(super) fn release(&self, id: u64) {
        // Its destructor runs after unlocking.
        let _object = self.objects.lock().remove(&id);
    }

    /// Whether the owner is closing. A call that would begin a transaction, cursor or backup is
    /// then answered with `moved`.
    pub(super) fn is_draining(&self) -> bool {
        self.handover.draining.is_cancelled()
    }

    /// Delays the owner's shutdown, for a limited time, until the token is dropped.
    pub(super) fn delay_shutdown(&self) -> TaskTrackerToken {
        self.handover.open_work.token()
    }

    /// Creates proxies for callbacks that run in the client.
    pub(super) fn callbacks(&self, set: CallbackSet) -> Result<Callbacks> {
        self.invocations.proxies(set)
    }

    /// Runs the call `id` until it completes, or [`Client::cancel`] or a parent ends `cancel`.
    pub(super) async fn run<T>(
        &self,
        id: u64,
        is_long_poll: bool,
        cancel: &Cancel,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let permits = if is_long_poll { &self.long_poll_permits } else { &self.call_permits };
        let _permit = permits.try_acquire().map_err(|_| too_many(MAX_OPEN, "calls per client"))?;
        if self.objects.lock().len() >= MAX_OPEN {
            return Err(too_many(MAX_OPEN, "sessions, streams and live queries per client"));
        }
        let _tracked = self.tasks.token();
        self.register(id, cancel);
        let result = cancel.unless(work).await;
        self.calls.lock().running.remove(&id);
        result
    }

    fn register(&self, id: u64, cancel: &Cancel) {
        let mut calls = self.calls.lock();
        if calls.cancelled_early.contains(&id) {
            cancel.cancel();
        }
        calls.running.insert(id, cancel.clone());
    }

    /// Cancels a call. One that has not arrived yet will not start.
    pub(super) fn cancel(&self, id: u64) {
        let mut calls = self.calls.lock();
        if let Some(cancel) = calls.running.remove(&id) {
            drop(calls);
            return cancel.cancel();
        }
        calls.cancelled_early.push_front(id);
        calls.cancelled_early.truncate(MAX_EARLY_CANCELS);
    }

    /// Waits until the replica has what the client saw through earlier owners. The node's own
    /// position is shared, so raising that to a wrong index would delay all other clients.
    pub(super) async fn catch_up(&self, timeout: Option<Duration>) -> Result<()> {
        self.local.core()?.replica.wait_applied(self.position, self.local.deadline(timeout)).await
    }

    /// Whether [`Client::catch_up`] is needed.
    pub(super) fn is_ahead(&self) -> bool {
        self.local
            .core()
            .is_ok_and(|core| core.consensus.database().applied_index() < self.position)
    }

    /// Ends all connections and calls, and drops all objects. No reply is sent afterwards.
    pub(super) fn disconnect(&self) {
        self.ended.close();
        self.outbox.close();
        self.invocations.interrupt_all();
        let objects = std::mem::take(&mut *self.objects.lock());
        drop(objects);
    }
}

pub(super) fn too_many(limit: usize, what: &str) -> Error {
    let message = format!(
        "the process that owns the node serves at most {limit} {what}: close some, or wait for \
         them to finish"
    );
    Error::new(ErrorKind::Busy, "BUSY_ATTACHED", message)
}

/// The locks that a client may hold.
pub(super) struct Claims(pub(super) ClaimSet);

impl Claims {
    fn new(claims: Vec<Claim>) -> Claims {
        Claims(ClaimSet::new(claims))
    }

    /// Releases all of them. The client must no longer rely on any.
    pub(super) async fn release(&self, node: &LocalNode) {
        let deadline = node.deadline(Some(RELEASE_TIMEOUT));
        let releases: Vec<_> = (self.0.to_vec().into_iter())
            .map(|claim| node.write_claim(claim, ClaimAction::Release, deadline, None))
            .collect();
        if let Some(error) = join_all(releases).await.into_iter().find_map(Result::err) {
            tracing::info!(%error, "cannot release a disconnected client's lock; it will expire");
        }
    }
}
