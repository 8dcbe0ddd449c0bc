//! [`Server`]: accepts the connections of other nodes and hands their requests to the [`Handler`].

use std::io;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use quorumlite_base::env::{self, Eager, TaskGroup, socket};
use quorumlite_base::error::{Effect, Error, ErrorCode, Result};
use quorumlite_base::host::disk;
use quorumlite_base::host::disk::Cause;
use quorumlite_base::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use crate::connection::{Reader, SendQueue, share, write_loop};
use crate::handshake::{Established, Rejected, accept, open};
use crate::listener::Acceptor;
use crate::unauthenticated::{Permit, Unauthenticated};
use crate::wire::{Frame, FrameKind, UNANSWERED_ID};
use crate::{Handler, Limits, Local, Peer, Tls};

/// Listens at one address. Dropping it closes everything at once; [`Server::shutdown`] lets
/// requests in flight finish.
pub struct Server {
    shared: Arc<Shared>,
    local_addr: SocketAddr,
    _kill: DropGuard,
}

struct Shared {
    tls: Option<Arc<Tls>>,
    local: Arc<dyn Local>,
    handler: Arc<dyn Handler>,
    limits: Limits,
    acceptor: Acceptor,
    /// No new connections and no new requests.
    stop: CancellationToken,
    /// Aborts all connections and requests.
    kill: CancellationToken,
    tasks: TaskTracker,
    /// Connections that have not sent a valid first message.
    unauthenticated: Arc<Unauthenticated>,
    /// Connections between the first message and the hello. Idle or garbage connections cannot
    /// evict these.
    opened: Arc<Unauthenticated>,
    /// Limits established connections, including closed ones whose requests are still running.
    connections: Arc<Semaphore>,
    last_refusal: Mutex<Option<(SocketAddr, Error, Instant)>>,
}

impl Server {
    /// Listens at `listen` (`host:port`; port 0 takes a free one) and serves until shut down.
    ///
    /// # Errors
    /// [`ErrorKind::Config`]: `CONFIG_ADDRESS_IN_USE`, or `CONFIG_INVALID` if the address is not
    /// local.
    pub async fn bind(
        listen: &str,
        tls: Option<Arc<Tls>>,
        local: Arc<dyn Local>,
        handler: Arc<dyn Handler>,
    ) -> Result<Server> {
        Self::bind_with_limits(listen, tls, local, handler, Limits::default()).await
    }

    /// [`Server::bind`] with custom limits.
    pub async fn bind_with_limits(
        listen: &str,
        tls: Option<Arc<Tls>>,
        local: Arc<dyn Local>,
        handler: Arc<dyn Handler>,
        limits: Limits,
    ) -> Result<Server> {
        let cannot_listen = |e: io::Error| match e.kind() {
            io::ErrorKind::AddrInUse => Error::new(
                ErrorCode::ConfigAddressInUse,
                format!(
                    "the address {listen} is already in use by this process or another one; stop \
                     that listener, or choose another port in listen"
                ),
            ),
            _ if Cause::of(&e) == Cause::TooManyFiles => {
                disk::too_many_files(format!("cannot listen at {listen} ({e})"))
            }
            _ => Error::invalid(format!(
                "cannot listen at {listen} ({e}); listen takes an address of this machine and \
                     a free port, such as \"127.0.0.1:7001\""
            )),
        };
        let listener = socket::listen(listen).await.map_err(cannot_listen)?;
        let local_addr = listener.local_addr().map_err(cannot_listen)?;
        let kill = CancellationToken::new();
        let shared = Arc::new(Shared {
            tls,
            local,
            handler,
            acceptor: Acceptor::default(),
            stop: kill.child_token(),
            kill: kill.clone(),
            tasks: TaskTracker::new(),
            unauthenticated: Unauthenticated::new(limits.max_unauthenticated),
            opened: Unauthenticated::new(limits.max_unauthenticated),
            connections: Arc::new(Semaphore::new(limits.max_connections)),
            last_refusal: Mutex::new(None),
            limits,
        });
        let accepting = shared.clone();
        env::spawn_tracked(&shared.tasks, async move {
            let has_peers =
                || accepting.connections.available_permits() < accepting.limits.max_connections;
            let serve = |tcp, address| accepting.serve_new(tcp, address);
            let accept = accepting.acceptor.run(listener, local_addr, has_peers, serve);
            accepting.stop.run_until_cancelled(accept).await;
        });
        Ok(Server { shared, local_addr, _kill: kill.drop_guard() })
    }

    /// The bound address, with the actual port.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// The last peer that was refused (another secret, another cluster, no TLS, ...), why, and
    /// when.
    pub fn last_refusal(&self) -> Option<(SocketAddr, Error, Instant)> {
        self.shared.last_refusal.lock().clone()
    }

    /// Whether new connections wait unanswered, usually because the process has no free descriptor.
    pub fn cannot_accept(&self) -> bool {
        self.shared.acceptor.is_failing()
    }

    /// Closes the listener and all connections, or listens again at the same address. A failed
    /// `bind` is retried in the background.
    pub async fn set_suspended(&self, is_suspended: bool) {
        self.shared.acceptor.set_suspended(is_suspended).await;
    }

    /// Stops accepting, refuses new requests, waits up to 2 seconds for those in flight and their
    /// responses, then closes everything.
    pub async fn shutdown(&self) {
        let shared = &self.shared;
        shared.stop.cancel();
        shared.tasks.close();
        if env::timeout(shared.limits.drain, shared.tasks.wait()).await.is_err() {
            shared.kill.cancel();
            // All tasks now exit promptly, unless a handler blocks its thread.
            let _ = env::timeout(Duration::from_secs(1), shared.tasks.wait()).await;
        }
    }
}

impl Shared {
    fn serve_new(self: &Arc<Self>, tcp: socket::Stream, address: SocketAddr) {
        let first_permit = self.unauthenticated.enter(address.ip());
        let shared = self.clone();
        let serving = async move {
            tokio::select! {
                () = shared.kill.cancelled() => {}
                () = shared.serve(tcp, address, first_permit) => {}
            }
        };
        let span = tracing::info_span!("transport", node = self.local.node_id());
        env::spawn_tracked(&self.tasks, serving.instrument(span));
    }

    async fn serve(
        self: &Arc<Self>,
        tcp: socket::Stream,
        address: SocketAddr,
        first_permit: Permit,
    ) {
        let hello = self.run_handshake(tcp, address, first_permit);
        let established = tokio::select! {
            () = self.stop.cancelled() => return,
            () = self.acceptor.until_suspended(true) => return,
            hello = env::timeout(self.limits.hello, hello) => match hello {
                Ok(Ok(established)) => established,
                Ok(Err(Rejected::Refused(error))) => return self.refused(address, error),
                Ok(Err(Rejected::NotANode(error))) => {
                    return tracing::debug!(%address, %error, "the peer is not a Quorumlite node");
                }
                Err(_) => return tracing::debug!(%address, "the handshake timed out"),
            },
        };
        let (established, permit) = established;
        let is_eager = established.peer.lane.is_eager();
        let serving = self.clone().serve_established(established, address, permit);
        if is_eager { Eager::new(serving.in_current_span()).await } else { serving.await }
    }

    async fn serve_established(
        self: Arc<Self>,
        Established { reader, mut writer, peer }: Established,
        address: SocketAddr,
        permit: OwnedSemaphorePermit,
    ) {
        self.handler.connected(&peer);
        let peer = Arc::new(peer);
        let (send_queue, mut queue) = SendQueue::new(&self.limits);
        let gone = CancellationToken::new();
        let _gone = gone.clone().drop_guard();
        let requests = Requests {
            shared: self.clone(),
            send_queue,
            running: Arc::new(Semaphore::new(peer.concurrency() as usize)),
            peer: peer.clone(),
            capacity: Arc::new(Semaphore::new(self.limits.max_queued_bytes as usize)),
            permit: Arc::new(permit),
            gone,
            eager_handlers: peer.lane.is_eager().then(TaskGroup::start),
        };
        // The writer ends when the last sender of the send_queue is gone: `Requests` and each
        // handler that still runs.
        let reading = async move {
            let mut reader = reader;
            let ended = requests.read(&mut reader).await;
            (reader, ended)
        };
        tokio::pin!(reading);
        let limits = self.limits.on(peer.lane);
        let mut writing = std::pin::pin!(write_loop(&mut writer, &mut queue, &limits));
        let ended = tokio::select! {
            (mut reader, ended) = &mut reading => {
                if matches!(ended, Ended::Stopped) {
                    let _ = writing.as_mut().await;
                    reader.drain(Duration::from_millis(500)).await;
                }
                ended
            }
            written = &mut writing => Ended::Broken(written.err()),
            () = self.acceptor.until_suspended(true) => Ended::Broken(None),
            () = self.access_ended(&peer) => Ended::Broken(None),
        };
        if let Ended::Broken(error) = ended {
            tracing::debug!(%address, error = error.map(tracing::field::display), "connection broken");
            if !self.stop.is_cancelled() {
                self.handler.disconnected(&peer);
            }
        }
    }

    /// Completes when a device must connect again: to be told that its token is invalid, or to
    /// learn the authorities of a reloaded `ca`.
    async fn access_ended(&self, peer: &Peer) {
        const CHECK_AUTHORITIES: Duration = Duration::from_secs(60);
        let (Some(device), Some(tls)) = (&peer.device, &self.tls) else {
            return std::future::pending().await;
        };
        let known = tls.authorities();
        let mut ended = self.handler.access_ended(device);
        while env::timeout(env::coalesced_delay(CHECK_AUTHORITIES), &mut ended).await.is_err()
            && tls.authorities() == known
        {}
    }

    async fn run_handshake(
        &self,
        tcp: socket::Stream,
        address: SocketAddr,
        first_permit: Permit,
    ) -> std::result::Result<(Established, OwnedSemaphorePermit), Rejected> {
        let name = address.to_string();
        let tls = self.tls.as_deref();
        let opened = first_permit.hold(open(tcp, &name, tls)).await?;
        let permit = self.opened.enter(address.ip());
        permit
            .hold(accept(opened, &name, tls, &*self.local, &*self.handler, &self.connections))
            .await
    }

    fn refused(&self, address: SocketAddr, error: Error) {
        let mut last = self.last_refusal.lock();
        // A peer that keeps trying must not fill the log.
        let quiet = last.as_ref().is_some_and(|(from, what, at)| {
            from.ip() == address.ip()
                && what.code() == error.code()
                && env::since(*at) < Duration::from_secs(10)
        });
        if quiet {
            tracing::debug!(%address, %error, "refused a peer");
        } else {
            tracing::warn!(%address, %error, "refused a peer");
        }
        *last = Some((address, error, env::now()));
    }
}

/// How the reading side of a connection ended.
enum Ended {
    /// The server shuts down, and every request of the connection has its response queued.
    Stopped,
    /// The peer disconnected or violated the protocol.
    Broken(Option<io::Error>),
}

/// Hands the requests of one connection to the handler.
struct Requests {
    shared: Arc<Shared>,
    peer: Arc<Peer>,
    send_queue: SendQueue,
    /// Limits the requests being handled.
    running: Arc<Semaphore>,
    /// Bounds the bytes of these requests.
    capacity: Arc<Semaphore>,
    /// The connection's permit. Handlers hold it too, so a peer cannot accumulate unlimited
    /// requests by reconnecting.
    permit: Arc<OwnedSemaphorePermit>,
    /// Cancelled when the connection has ended.
    gone: CancellationToken,
    /// Runs the handlers of entries and commits, so that the thread that has the result sends it.
    eager_handlers: Option<TaskGroup>,
}

impl Requests {
    async fn read(&self, reader: &mut Reader) -> Ended {
        let mut stopped = std::pin::pin!(self.shared.stop.cancelled());
        let silence = self.shared.limits.on(self.peer.lane).silence;
        loop {
            let frame = tokio::select! {
                () = &mut stopped => return self.finish(reader).await,
                frame = reader.next_frame(silence) => frame,
            };
            match frame {
                Ok(Some(frame)) if frame.kind() == FrameKind::Request => {
                    let slot = tokio::select! {
                        () = &mut stopped => {
                            self.refuse(frame.id).await;
                            return self.finish(reader).await;
                        }
                        slot = self.slot(frame.body.len()) => slot,
                    };
                    self.start(frame, slot).await;
                }
                Ok(Some(frame)) if frame.kind() == FrameKind::Ping => {}
                Ok(Some(_)) => return Ended::Broken(Some(io::ErrorKind::InvalidData.into())),
                Ok(None) => return Ended::Broken(None),
                Err(e) => return Ended::Broken(Some(e)),
            }
        }
    }

    /// Refuses new requests until all those in flight are answered.
    async fn finish(&self, reader: &mut Reader) -> Ended {
        let all = self.peer.concurrency();
        let answered = self.running.acquire_many(all);
        tokio::pin!(answered);
        loop {
            tokio::select! {
                _ = &mut answered => return Ended::Stopped,
                frame = reader.next_frame(self.shared.limits.silence) => match frame {
                    Ok(Some(frame)) if frame.kind() == FrameKind::Request => {
                        self.refuse(frame.id).await;
                    }
                    Ok(Some(_)) => {}
                    Ok(None) => return Ended::Broken(None),
                    Err(e) => return Ended::Broken(Some(e)),
                },
            }
        }
    }

    /// Waits until one more request of this size may run.
    async fn slot(&self, bytes: usize) -> Option<Slot> {
        let running = self.running.clone().acquire_owned().await.ok()?;
        let budget = self.shared.limits.max_queued_bytes;
        let capacity = self.capacity.clone().acquire_many_owned(share(bytes, budget)).await.ok()?;
        Some(Slot { _running: running, _bytes: capacity, _permit: self.permit.clone() })
    }

    async fn start(&self, frame: Frame, slot: Option<Slot>) {
        let id = frame.id;
        let method = frame.method;
        let body = frame.body;
        let handler = self.shared.handler.clone();
        let peer = self.peer.clone();
        let max_body = peer.lane.max_body();
        let needs_caller = peer.device.is_some() || handler.cancels_on_disconnect(method);
        let answer = async move { handler.handle(&peer, method, body).await };
        let mut answer: BoxFuture<'static, Result<Bytes>> = AssertUnwindSafe(answer)
            .catch_unwind()
            .map(|caught| caught.unwrap_or_else(|_| Err(panicked())))
            .boxed();
        // The first poll, in order; without tokio's task budget, which could make it stop early.
        let first = std::future::poll_fn(|cx| {
            Poll::Ready(std::pin::pin!(tokio::task::unconstrained(&mut answer)).poll(cx))
        })
        .await;
        let send_queue = self.send_queue.clone();
        let respond = move |result: Result<Bytes>| async move {
            let result = match result {
                Ok(body) if body.len() > max_body => Err(response_too_large(body.len(), max_body)),
                result => result,
            };
            if id != UNANSWERED_ID {
                // The push only fails if the connection is closed.
                let _ = send_queue.push(Frame::response(id, result)).await;
            }
            drop(slot);
        };
        match first {
            Poll::Ready(result) => respond(result).await,
            Poll::Pending => {
                let kill = self.shared.kill.clone();
                let gone = self.gone.clone();
                let answering = async move {
                    tokio::select! {
                        () = kill.cancelled() => {}
                        () = gone.cancelled(), if needs_caller => {}
                        () = async { respond(answer.await).await } => {}
                    }
                };
                let answering = self.shared.tasks.track_future(answering.in_current_span());
                match &self.eager_handlers {
                    Some(handlers) => handlers.spawn(answering),
                    None => _ = env::spawn(answering),
                }
            }
        }
    }

    async fn refuse(&self, id: u64) {
        let error = Error::new(ErrorCode::NotReady, "the node is shutting down; try another node");
        let _ = self.send_queue.push(Frame::refused(id, &error)).await;
    }
}

/// The permits held by a running request.
struct Slot {
    _running: OwnedSemaphorePermit,
    _bytes: OwnedSemaphorePermit,
    _permit: Arc<OwnedSemaphorePermit>,
}

fn panicked() -> Error {
    Error::new(
        ErrorCode::Internal,
        "the node failed while it handled the request; please report this with its log",
    )
    .with_effect(Effect::Unknown)
    .with_retryable(false)
}

fn response_too_large(bytes: usize, max: usize) -> Error {
    Error::new(
        ErrorCode::BusyCommandTooLarge,
        format!("the response of {bytes} bytes exceeds the limit of {max} bytes; request less"),
    )
    .with_retryable(false)
}
