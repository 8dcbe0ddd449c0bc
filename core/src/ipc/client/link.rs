//! [`Link`]: one handle's connection to one owner.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, mem};

use prost::Message;
use quorumlite_base::env;
use quorumlite_base::env::local_socket::Stream;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::sync::Mutex;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::handshake::{Accepted, handshake};
use crate::ipc::protocol::{
    Empty, FrameReader, Hello, MAX_REQUEST_BYTES, Owner, Reply, Request, SendQueue, frame,
    from_micros, request, request_frame, unexpected,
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

/// Clones share the connection, and dropping the last one closes it. A link never reconnects.
#[derive(Clone)]
pub(crate) struct Link(Arc<CloseOnDrop>);

struct CloseOnDrop(Arc<Shared>);

/// The state that a link shares with its tasks.
pub(super) struct Shared {
    owner: Owner,
    is_other_user: bool,
    pub(super) default_timeout: Duration,
    pub(super) runtime: env::Spawner,
    pub(super) send_queue: SendQueue,
    ended: CancellationToken,
    next_id: AtomicU64,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Reply>>>,
    /// The number of messages received.
    received: AtomicU64,
    /// A ping was sent after the last of them.
    has_pinged: AtomicBool,
}

impl Link {
    /// Makes one attempt to connect; `None` if no owner accepts yet. Sets the versions of `hello`.
    pub(crate) async fn connect(
        dir: &Path,
        hello: Hello,
        deadline: Instant,
    ) -> Result<Option<Link>> {
        let default_timeout = from_micros(hello.timeout_us);
        let Some(Accepted { stream, reader, welcome }) = handshake(dir, hello, deadline).await?
        else {
            return Ok(None);
        };
        let stream = Arc::new(stream);
        let shared = Arc::new(Shared {
            owner: welcome.owner.ok_or_else(unexpected)?,
            is_other_user: stream.is_other_user(),
            default_timeout,
            runtime: env::Spawner::current(),
            send_queue: SendQueue::new(stream.clone()),
            ended: CancellationToken::new(),
            next_id: AtomicU64::new(1),
            waiting: Mutex::default(),
            received: AtomicU64::new(0),
            has_pinged: AtomicBool::new(false),
        });
        // Confirms the handshake: see `Hello.claims`.
        shared.send_queue.send(frame(&Request::default()));
        env::spawn(run(CloseOnDrop(shared.clone()), stream, reader));
        Ok(Some(Link(Arc::new(CloseOnDrop(shared)))))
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

    /// Takes ownership of an object that a reply names.
    pub(crate) fn object(&self, id: u64) -> RemoteObject {
        RemoteObject { link: self.clone(), id }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.shared().ended.is_cancelled()
    }

    /// Waits until the connection has ended.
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

/// Drives the connection until it ends.
async fn run(link: CloseOnDrop, stream: Arc<Stream>, mut reader: FrameReader) {
    let shared = &link.0;
    let receiving = async {
        while let Ok(reply) = reader.receive::<Reply>(&stream).await {
            shared.has_pinged.store(false, Ordering::SeqCst);
            shared.received.fetch_add(1, Ordering::SeqCst);
            shared.deliver(reply);
        }
        // After a malformed reply the owner is still running.
        shared.request_disconnect();
        _ = env::timeout(FLUSH_TIMEOUT, shared.send_queue.drained_to(0)).await;
    };
    tokio::select! {
        biased;
        () = shared.ended.cancelled() => {}
        () = shared.send_queue.run(&stream) => {}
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
    ) -> Result<(u64, Vec<u8>)> {
        let envelope = Request { id: self.new_id(), timeout_us, body: None };
        if envelope.encoded_len() + body.encoded_len() > MAX_REQUEST_BYTES {
            let message = "a request is limited to 64 MB: send it in parts";
            return Err(Error::new(ErrorCode::BusyCommandTooLarge, message).with_retryable(false));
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
            self.send_queue.send(request_frame(&Request::default(), &request::Body::Cancel(id)));
        }
    }

    fn deliver(&self, reply: Reply) {
        let caller = self.waiting.lock().remove(&reply.id);
        let created = reply.created;
        if caller.is_none_or(|caller| caller.send(reply).is_err()) {
            self.release(created);
        }
    }

    /// Drops the object `id` in the owner, unless that is 0.
    pub(super) fn release(&self, id: u64) {
        if id != 0 {
            self.send_queue.send(request_frame(&Request::default(), &request::Body::Release(id)));
        }
    }

    /// Pings the owner, unless a ping is outstanding. The returned function tells whether the owner
    /// has sent anything since.
    pub(super) fn ping(&self) -> impl Fn() -> bool + Send + '_ {
        let before = self.received.load(Ordering::SeqCst);
        if !self.has_pinged.swap(true, Ordering::SeqCst) {
            let envelope = Request { id: self.new_id(), ..Request::default() };
            self.send_queue.send(request_frame(&envelope, &request::Body::Ping(Empty {})));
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
        Error::new(ErrorCode::Timeout, message)
    }

    /// Asks the owner to end the link. If this side ended it, the owner would release the client's
    /// locks while they are still in use.
    fn request_disconnect(&self) {
        self.send_queue
            .send(request_frame(&Request::default(), &request::Body::Disconnect(Empty {})));
    }

    fn close(&self) {
        self.ended.cancel();
        self.send_queue.close();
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

impl Drop for RemoteObject {
    fn drop(&mut self) {
        self.link.shared().release(self.id);
    }
}
