//! [`Client`]: what the owner keeps for one handle in another process.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::Caller;
use tokio::sync::Semaphore;
use tokio_util::task::TaskTracker;

use super::drain::Drain;
use crate::api::node::Node;
use crate::backend::Backend;
use crate::ipc::protocol::{ClaimSet, Hello, SendQueue};
use crate::local::LocalNode;

/// The limit on a client's objects, on its long polls, and on its other calls in flight.
const MAX_OPEN: usize = 100_000;
/// How long the owner tries to release the locks of a client that is gone. They expire otherwise.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Client {
    /// A handle with the client's defaults, which closes when it disconnects.
    pub(super) node: Node,
    /// The backend of `node`.
    pub(super) local: LocalNode,
    pub(super) claims: ClaimSet,
    pub(super) drain: Arc<Drain>,
    pub(super) send_queue: SendQueue,
    /// Cancelled by [`Client::disconnect`].
    pub(super) ended: Cancel,
    /// The client's calls.
    pub(super) tasks: TaskTracker,
    call_permits: Semaphore,
    long_poll_permits: Semaphore,
    next_object: AtomicU64,
    objects: Mutex<HashMap<u64, Arc<dyn Any + Send + Sync>>>,
    calls: Mutex<HashMap<u64, Cancel>>,
}

impl Client {
    pub(super) fn new(
        local: LocalNode,
        hello: Hello,
        send_queue: SendQueue,
        drain: Arc<Drain>,
    ) -> Client {
        Client {
            node: Node::on(Backend::direct(local.clone()).with(|sql| sql.fence = hello.fence)),
            local,
            claims: ClaimSet::new(hello.claims),
            drain,
            send_queue,
            ended: Cancel::new(),
            tasks: TaskTracker::new(),
            call_permits: Semaphore::new(MAX_OPEN),
            long_poll_permits: Semaphore::new(MAX_OPEN),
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

    /// Whether the owner is closing.
    pub(super) fn is_draining(&self) -> bool {
        self.drain.started.is_cancelled()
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
            return Err(too_many(MAX_OPEN, "event streams per client"));
        }
        let _tracked = self.tasks.token();
        self.calls.lock().insert(id, cancel.clone());
        let result = cancel.unless(work).await;
        self.calls.lock().remove(&id);
        result
    }

    pub(super) fn cancel(&self, id: u64) {
        let call = self.calls.lock().remove(&id);
        if let Some(call) = call {
            call.cancel();
        }
    }

    /// Releases all locks that the client may hold. It must no longer rely on any.
    pub(super) async fn release_claims(&self) {
        let claims = self.claims.to_vec();
        let deadline = self.node.backend.deadline(Some(RELEASE_TIMEOUT));
        let releases = claims
            .iter()
            .map(|claim| self.local.command(claim.release(), Caller::default(), deadline));
        if let Some(error) =
            join_all(releases.collect::<Vec<_>>()).await.into_iter().find_map(Result::err)
        {
            tracing::info!(%error, "cannot release a disconnected client's lock; it will expire");
        }
    }

    /// Ends the connection and all calls, and drops all objects. No reply is sent afterwards.
    pub(super) fn disconnect(&self) {
        self.ended.close();
        self.send_queue.close();
        let objects = std::mem::take(&mut *self.objects.lock());
        drop(objects);
    }
}

pub(super) fn too_many(limit: usize, what: &str) -> Error {
    let message = format!(
        "the process that owns the node serves at most {limit} {what}: close some, or wait for \
         them to finish"
    );
    Error::new(ErrorCode::BusyLimit, message)
}
