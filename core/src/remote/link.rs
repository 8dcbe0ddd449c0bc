//! [`Link`]: one handle's connections to one owner.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, mem};

use bytes::Bytes;
use prost::Message;
use quorumlite_base::env;
use quorumlite_base::env::local_socket::Stream;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_sqlite::callbacks::Callbacks;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::callbacks::{CallbackGuard, CallbackRunner};
use super::direct::Pool;
use super::handshake::{Accepted, handshake};
use crate::protocol::{
    CallbackSet, Empty, FrameReader, Hello, MAX_REQUEST_BYTES, Outbox, Owner, Reply, Request,
    frame, from_micros, reply, request, request_frame, unexpected,
};

/// How long a broken link tries to send its last requests.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a call has no reply.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The owner is closing or gone, and did not start the call.
    NotStarted,
    /// The connection ended. The call may have run.
    Lost,
    /// The owner is silent, and the call may still run. A `Timeout` that names its process ID.
    Unresponsive(Error),
    /// The call cannot be sent to any owner, for example because of its size.
    Rejected(Error),
}

/// Clones share the connections, and dropping the last one closes them. A link never reconnects.
#[derive(Clone)]
pub(crate) struct Link(Arc<CloseOnDrop>);

struct CloseOnDrop(Arc<Shared>);

/// The state that a link shares with its tasks.
pub(super) struct Shared {
    owner: Owner,
    is_other_user: bool,
    pub(super) default_timeout: Duration,
    pub(super) runtime: env::Spawner,
    pub(super) outbox: Arc<Outbox>,
    pub(super) pool: Arc<Pool>,
    pub(super) on_position: Box<dyn Fn(u64) + Send + Sync>,
    pub(super) ended: CancellationToken,
    callbacks: Arc<CallbackRunner>,
    next_id: AtomicU64,
    /// The calls whose replies a task receives.
    waiting: Mutex<HashMap<u64, oneshot::Sender<Reply>>>,
    /// The objects to release with the next request.
    released: Mutex<Vec<u64>>,
    /// The number of messages received on the main connection.
    received: AtomicU64,
    /// A ping was sent after the last of them.
    has_pinged: AtomicBool,
}

impl Link {
    /// Makes one attempt to connect; `None` if no owner accepts yet. Sets the versions and the
    /// process ID of `hello`. Calls `on_position` with each reply's position before delivering it.
    pub(crate) async fn connect(
        dir: &Path,
        hello: Hello,
        deadline: Instant,
        on_position: Box<dyn Fn(u64) + Send + Sync>,
    ) -> Result<Option<Link>> {
        let default_timeout = from_micros(hello.timeout_us);
        let Some(Accepted { stream, reader, welcome }) = handshake(dir, hello, deadline).await?
        else {
            return Ok(None);
        };
        let stream = Arc::new(stream);
        let outbox = Arc::new(Outbox::new(stream.clone()));
        let shared = Arc::new(Shared {
            owner: welcome.owner.ok_or_else(unexpected)?,
            is_other_user: stream.is_other_user(),
            default_timeout,
            runtime: env::Spawner::current(),
            callbacks: CallbackRunner::new(outbox.clone()),
            outbox,
            pool: Pool::new(dir, welcome.client),
            on_position,
            ended: CancellationToken::new(),
            next_id: AtomicU64::new(1),
            waiting: Mutex::default(),
            released: Mutex::default(),
            received: AtomicU64::new(0),
            has_pinged: AtomicBool::new(false),
        });
        // Confirms the handshake: see `Hello.claims`.
        shared.outbox.send(frame(&Request::default()));
        env::spawn(run(CloseOnDrop(shared.clone()), stream, reader));
        let link = Link(Arc::new(CloseOnDrop(shared)));
        // With one direct connection, the first synchronous calls do not depend on the runtime.
        link.shared().pool.grow().await;
        Ok(Some(link))
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.0.0
    }

    pub(crate) fn owner(&self) -> &Owner {
        &self.shared().owner
    }

    /// Whether the owner runs as another user than this process.
    pub(crate) fn is_other_user(&self) -> bool {
        self.shared().is_other_user
    }

    /// Lets the owner invoke `callbacks` until the guard is dropped. It sends nothing.
    pub(crate) fn register_callbacks(&self, callbacks: &Callbacks) -> (CallbackSet, CallbackGuard) {
        self.shared().callbacks.register(self.shared().new_id(), callbacks)
    }

    /// Takes ownership of an object that a reply names.
    pub(crate) fn object(&self, id: u64) -> RemoteObject {
        RemoteObject { link: self.clone(), id }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.shared().ended.is_cancelled()
    }

    /// Waits until the main connection has ended.
    pub(crate) async fn ended(&self) {
        self.shared().ended.cancelled().await;
    }

    /// Disconnects. The owner then drops this client's objects and releases its locks.
    pub(crate) fn close(&self) {
        self.shared().close();
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Link").field("owner_pid", &self.owner().pid).finish_non_exhaustive()
    }
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Drives the main connection until it ends.
async fn run(link: CloseOnDrop, stream: Arc<Stream>, mut reader: FrameReader) {
    let shared = &link.0;
    let receiving = async {
        while let Ok(reply) = reader.receive::<Reply>(&stream).await {
            shared.has_pinged.store(false, Ordering::SeqCst);
            shared.received.fetch_add(1, Ordering::SeqCst);
            match reply.body {
                Some(reply::Body::Callback(callback)) => shared.callbacks.handle(callback),
                Some(reply::Body::Ping(empty)) => {
                    let pong = request::Body::Pong(empty);
                    shared.outbox.send(request_frame(&Request::default(), &pong));
                }
                _ => shared.deliver(reply),
            }
        }
        // After a malformed reply the owner is still running.
        shared.request_disconnect();
        _ = env::timeout(FLUSH_TIMEOUT, shared.outbox.drained_to(0)).await;
    };
    tokio::select! {
        biased;
        () = shared.ended.cancelled() => {}
        () = shared.outbox.run(&stream) => {}
        () = receiving => {}
    }
}

impl Shared {
    fn new_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the ID and the frame of a new call.
    pub(super) fn encode(
        &self,
        body: &request::Body,
        timeout_us: Option<u64>,
    ) -> Result<(u64, Bytes)> {
        let released = mem::take(&mut *self.released.lock());
        let envelope = Request { id: self.new_id(), timeout_us, released, body: None };
        if envelope.encoded_len() + body.encoded_len() > MAX_REQUEST_BYTES {
            self.released.lock().extend(envelope.released);
            let message = "a request is limited to 64 MB: send it in parts";
            return Err(Error::new(ErrorKind::Busy, "BUSY_COMMAND_TOO_LARGE", message)
                .with_retryable(false));
        }
        Ok((envelope.id, request_frame(&envelope, body)))
    }

    /// Registers a call for [`Shared::deliver`]. The receiver fails when the link ends.
    pub(super) fn register(&self, id: u64) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if !self.ended.is_cancelled() {
            waiting.insert(id, sender);
        }
        receiver
    }

    /// Cancels a registered call, unless its reply has arrived.
    pub(super) fn cancel(&self, id: u64) {
        let was_waiting = self.waiting.lock().remove(&id).is_some();
        if was_waiting {
            self.outbox.send(request_frame(&Request::default(), &request::Body::Cancel(id)));
        }
    }

    pub(super) fn deliver(&self, reply: Reply) {
        (self.on_position)(reply.position);
        let Some(caller) = self.waiting.lock().remove(&reply.id) else {
            return self.discard(&reply);
        };
        if let Err(reply) = caller.send(reply) {
            self.discard(&reply);
        }
    }

    /// Releases the objects in a reply that its caller will not see.
    pub(super) fn discard(&self, reply: &Reply) {
        if let Some(reply::Body::Cursor(cursor)) = &reply.body {
            self.release(cursor.id);
        }
        self.release(reply.created);
    }

    fn release(&self, id: u64) {
        if id != 0 {
            self.outbox.send(frame(&Request { released: vec![id], ..Request::default() }));
        }
    }

    /// Pings the owner, unless a ping is outstanding. The returned function tells whether the owner
    /// has sent anything since.
    pub(super) fn ping(&self) -> impl Fn() -> bool + Send + '_ {
        let before = self.received.load(Ordering::SeqCst);
        if !self.has_pinged.swap(true, Ordering::SeqCst) {
            let envelope = Request { id: self.new_id(), ..Request::default() };
            self.outbox.send(request_frame(&envelope, &request::Body::Ping(Empty {})));
        }
        move || self.received.load(Ordering::SeqCst) != before
    }

    /// The error of [`CallError::Unresponsive`].
    pub(super) fn unresponsive(&self) -> Error {
        let message = format!(
            "timed out: process {}, which owns the node, does not respond; if it is suspended, \
             resume it or end it",
            self.owner.pid
        );
        Error::new(ErrorKind::Timeout, "TIMEOUT", message)
    }

    /// Asks the owner to end the link. If this side ended it, the owner would release the client's
    /// locks while they are still in use.
    pub(super) fn request_disconnect(&self) {
        self.outbox.send(request_frame(&Request::default(), &request::Body::Disconnect(Empty {})));
    }

    fn close(&self) {
        self.ended.cancel();
        self.outbox.close();
        self.pool.close();
        self.callbacks.cancel_all();
        let waiting = mem::take(&mut *self.waiting.lock());
        drop(waiting);
    }
}

/// An object in the owner. Dropping this releases it at once.
#[derive(Debug)]
pub(crate) struct RemoteObject {
    pub(crate) link: Link,
    pub(crate) id: u64,
}

impl RemoteObject {
    /// Releases an object that holds no lock or snapshot with the next request, to save a message.
    pub(crate) fn release_later(mut self) {
        let id = mem::take(&mut self.id);
        self.link.shared().released.lock().push(id);
    }
}

impl Drop for RemoteObject {
    fn drop(&mut self) {
        self.link.shared().release(self.id);
    }
}
