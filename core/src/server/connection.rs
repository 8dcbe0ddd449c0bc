//! A client's connection, from its handshake to its end.
//!
//! A client's locks are released early only when it closes an established connection. A client
//! that intends to reconnect asks the owner to close the connection instead.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use quorumlite_base::boxed::boxed;
use quorumlite_base::env::local_socket::Stream;
use quorumlite_base::env::{self, FOREVER};
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::client::{Client, too_many};
use super::dispatch;
use super::drain::Drain;
use crate::ipc::protocol::{
    FrameReader, Hello, MAX_REQUEST_BYTES, Owner, PREAMBLE, Request, SendQueue, VERSIONS, Welcome,
    frame, from_micros, unsupported, write_all,
};
use crate::local::LocalNode;

/// Clients count towards the application's file descriptor limit, twice in a unit test.
pub(super) const MAX_CLIENTS: usize = if cfg!(test) { 32 } else { 512 };
/// Further connections are dropped, and their clients try again.
const MAX_HANDSHAKES: usize = 128;
/// A client's requests are not read while more bytes than this wait for it.
pub(super) const MAX_UNSENT_BYTES: usize = 4 << 20;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a closing owner waits for a client to read its last replies.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a disconnected client's calls may take to stop.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that all connections share.
pub(super) struct Server {
    pub(super) node: LocalNode,
    pub(super) drain: Arc<Drain>,
    owner: Owner,
    client_permits: Arc<Semaphore>,
    handshake_permits: Arc<Semaphore>,
}

/// A client that has passed the handshake. Dropping this disconnects it.
struct Registration {
    client: Arc<Client>,
    keeps_open: bool,
    stream: Arc<Stream>,
    reader: FrameReader,
    _permit: OwnedSemaphorePermit,
}

impl Server {
    pub(super) fn new(node: LocalNode, owner: Owner, shutdown: CancellationToken) -> Arc<Server> {
        Arc::new(Server {
            node,
            drain: Arc::new(Drain::new(shutdown)),
            owner,
            client_permits: Arc::new(Semaphore::new(MAX_CLIENTS)),
            handshake_permits: Arc::new(Semaphore::new(MAX_HANDSHAKES)),
        })
    }

    /// Serves a new connection in its own task.
    pub(super) fn accept(self: &Arc<Self>, stream: Stream) {
        let Ok(permit) = self.handshake_permits.clone().try_acquire_owned() else { return };
        let server = self.clone();
        let tracked = self.drain.connections.token();
        env::spawn(async move {
            let handshake = env::timeout(HANDSHAKE_TIMEOUT, server.handshake(stream));
            let outcome = server.drain.started.run_until_cancelled(handshake).await;
            drop((permit, server));
            if let Some(Ok(Some(registration))) = outcome {
                registration.serve(tracked).await;
            }
        });
    }

    /// Returns `None` if the connection is refused.
    async fn handshake(&self, stream: Stream) -> Option<Registration> {
        if !stream.is_trusted() {
            let message = "only the user who runs the node may connect to it";
            return refuse(&stream, Error::new(ErrorCode::ConfigPermission, message)).await;
        }
        let mut reader = FrameReader::new(MAX_REQUEST_BYTES);
        reader.skip_prefix(PREAMBLE, &stream).await.ok()?;
        let hello: Hello = reader.receive(&stream).await.ok()?;
        let version = hello.max_version.min(*VERSIONS.end());
        if version < hello.min_version.max(*VERSIONS.start()) {
            return refuse(&stream, unsupported().context("cannot connect")).await;
        }
        let Ok(_permit) = self.client_permits.clone().try_acquire_owned() else {
            return refuse(&stream, too_many(MAX_CLIENTS, "clients")).await;
        };
        let keeps_open = hello.keeps_open;
        let local = match self.open_handle(&hello).await {
            Ok(local) => local,
            // The client tries again with the next owner.
            Err(error) if error.kind() == ErrorKind::Closed => return None,
            Err(error) => return refuse(&stream, error).await,
        };
        let stream = Arc::new(stream);
        let send_queue = SendQueue::new(stream.clone());
        let client = Arc::new(Client::new(local, hello, send_queue, self.drain.clone()));
        client.send_queue.send(frame(&Welcome {
            error: None,
            version,
            owner: Some(self.owner.clone()),
        }));
        Some(Registration { client, keeps_open, stream, reader, _permit })
    }

    async fn open_handle(&self, hello: &Hello) -> Result<LocalNode> {
        if !hello.directory_id.is_empty() && hello.directory_id != self.owner.directory_id {
            let message =
                "the data directory was replaced while this handle had it open: open it again";
            return Err(Error::new(ErrorCode::AttachFailed, message).with_retryable(false));
        }
        let timeout = from_micros(hello.timeout_us).min(FOREVER);
        self.node.for_client(timeout, hello.keeps_open).await
    }
}

async fn refuse(stream: &Stream, reason: Error) -> Option<Registration> {
    let welcome = Welcome { error: Some((&reason).into()), ..Welcome::default() };
    // The connection ends either way.
    let _ = write_all(stream, &frame(&welcome)).await;
    None
}

impl Registration {
    async fn serve(mut self, tracked: TaskTrackerToken) {
        let has_left = self.exchange().await;
        let client = self.client.clone();
        // Closing such a handle may shut the node down, which would wait for this token.
        let tracked = (!self.keeps_open).then_some(tracked);
        // In all other cases the client may still rely on its locks, so they must expire.
        let releasing = client.drain.admit_call().filter(|_| has_left);
        drop(self);
        client.tasks.close();
        // A call that is still running could add a claim.
        let _ = env::timeout(CANCEL_TIMEOUT, client.tasks.wait()).await;
        if let Some(_in_flight) = releasing {
            let release = client.release_claims();
            client.drain.disconnecting.run_until_cancelled(release).await;
        }
        // Closing can fail only if writes are queued, and the client has its own queue.
        let _ = client.node.close().await;
        drop((client, tracked));
    }

    /// Answers requests until the connection ends. Returns whether the client ended it.
    async fn exchange(&mut self) -> bool {
        let client = &self.client;
        let stream = &*self.stream;
        let reader = &mut self.reader;
        let receiving = async move { Ok::<_, Error>(receive(client, stream, reader).await) };
        let disconnecting = async {
            client.drain.disconnecting.cancelled().await;
            let _ = env::timeout(FLUSH_TIMEOUT, client.send_queue.drained_to(0)).await;
        };
        tokio::select! {
            biased;
            () = disconnecting => false,
            () = client.send_queue.run(stream) => false,
            has_left = client.ended.unless(receiving) => {
                has_left.unwrap_or(false) && !client.ended.ended()
            }
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.client.disconnect();
    }
}

/// Starts each call in request order. Only one that has to wait gets a task. Returns whether
/// the client closed a connection that it had begun to use.
async fn receive(client: &Arc<Client>, stream: &Stream, reader: &mut FrameReader) -> bool {
    let mut was_used = false;
    loop {
        client.send_queue.drained_to(MAX_UNSENT_BYTES).await;
        let request = match reader.receive::<Request>(stream).await {
            Ok(request) => request,
            Err(error) => return was_used && error.kind() != io::ErrorKind::InvalidData,
        };
        was_used = true;
        let client = client.clone();
        let mut call = boxed(async move { dispatch::answer(&client, request).await });
        // If tokio made the call yield here, a later one could overtake it.
        if unconstrained(&mut call).now_or_never().is_none() {
            env::spawn(call);
        }
    }
}
