//! Accepts the connections of other processes on a socket in the data directory. Only the owner of
//! that directory can open it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env::acceptor::Acceptor;
use quorumlite_base::env::local_socket::Stream;
use quorumlite_base::env::{self, Eager, InjectedBug};
use quorumlite_base::frames::{FrameReader, frame, write_all};
use quorumlite_base::host::is_process_stopped;
use quorumlite_pages::proto::{MAX_FRAME_BYTES, Reply, Request, SOCKET};
use tracing::Instrument;

use super::Links;
use super::grace_period::OpenWrite;
use super::scope::Scope;
use super::server::LinkServer;
use crate::write_lock::Ticket;

/// A silent holder of the write lock loses it if its process is stopped at two checks in a row.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The node's end of a connection from another process. The simulation has one without a socket.
pub trait Channel: Send + 'static {
    /// Whether its connection can write to the shared memory, where it would take an offer.
    const TAKES_OFFERS: bool = true;

    /// Returns `None` once the connection has ended.
    fn receive(&mut self) -> impl Future<Output = Option<Request>> + Send;

    /// If this fails, so does the next `receive`.
    fn send(&mut self, reply: Reply) -> impl Future<Output = ()> + Send;
}

struct Socket {
    stream: Stream,
    reader: FrameReader,
    scope: Scope,
}

/// Listens until the node closes.
pub(super) fn listen(node: &Arc<Links>) {
    // The application of `quorumlite run` may enter a network namespace of its own.
    let places = node.replica.store().places();
    let acceptor = Acceptor::bind(places.dir(), SOCKET, !places.is_empty());
    let links = node.clone();
    let accept = acceptor.run(move |stream| {
        let process = stream.peer_process();
        let stopped = move || process.filter(|process| is_process_stopped(*process));
        let reader = FrameReader::new(MAX_FRAME_BYTES);
        serve(&links, Socket { stream, reader, scope: Scope::default() }, stopped);
    });
    let accept = node.stop.clone().run_until_cancelled_owned(accept);
    env::spawn_tracked(&node.tasks, accept.in_current_span());
}

/// Serves a link until its connection ends or the node closes. `stopped` returns the ID of the
/// other process while that is stopped.
pub(crate) fn serve<C: Channel>(
    links: &Arc<Links>,
    mut channel: C,
    stopped: impl Fn() -> Option<u32> + Send + Sync + 'static,
) {
    let node = links.clone();
    let run = async move {
        let mut server = LinkServer::default();
        server.takes_offers = C::TAKES_OFFERS;
        let mut reply = None;
        let mut open_write = None;
        let mut open_offer = None;
        loop {
            // The last request may have been the commit of an offered lock.
            open_write = open_write.or(open_offer.take());
            open_offer = server.has_offer().then(|| OpenWrite::new(node.replica.store()));
            let has_lock = server.lock.is_some();
            if has_lock && open_write.is_none() {
                open_write = Some(OpenWrite::new(node.replica.store()));
            }
            let mut exchange = pin!(async {
                if let Some(reply) = reply {
                    channel.send(reply).await;
                }
                if !has_lock {
                    open_write = None;
                }
                node.stop.run_until_cancelled(channel.receive()).await.flatten()
            });
            let watch = async {
                server.outlast_offer().await;
                open_offer.take_if(|_| server.lock.is_none());
                find_stopped(&node, &stopped, server.lock.as_ref()).await
            };
            let request = tokio::select! {
                biased;
                request = &mut exchange => request,
                Some(process) = watch => {
                    server.lock = None;
                    node.peers.report_suspended_client(&process);
                    exchange.await
                }
            };
            let Some(request) = request else { break };
            reply = server.handle(&node, request).await;
        }
        server.end(&node);
    };
    env::spawn_tracked(&links.tasks, Eager::new(run.in_current_span()));
}

/// Returns the process once it is `stopped` while it keeps the writers of a cluster from `lock`.
async fn find_stopped(
    node: &Links,
    stopped: impl Fn() -> Option<u32>,
    lock: Option<&Ticket>,
) -> Option<Arc<u32>> {
    let lock = lock?;
    if !node.locks.needs_lease || InjectedBug::SuspendedClientKeepsLock.is_active() {
        return None;
    }
    let mut was_stopped = false;
    let process = loop {
        env::sleep(STOP_CHECK_INTERVAL).await;
        let blocking_process = if lock.is_wanted() { stopped() } else { None };
        match blocking_process {
            Some(process) if was_stopped => break process,
            _ => was_stopped = blocking_process.is_some(),
        }
    };
    tracing::warn!(process, database = lock.name, "a stopped process has lost the write lock");
    Some(Arc::new(process))
}

impl Channel for Socket {
    async fn receive(&mut self) -> Option<Request> {
        let mut request = self.reader.receive(&self.stream).await.ok()?;
        let Err(denial) = self.scope.admit(&mut request) else { return Some(request) };
        self.send(Reply { failure: Some((&denial).into()), ..Reply::default() }).await;
        None
    }

    async fn send(&mut self, reply: Reply) {
        _ = write_all(&self.stream, &frame(&reply)).await;
    }
}
