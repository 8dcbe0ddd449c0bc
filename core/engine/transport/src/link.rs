//! [`Link`]: a connection outside the pool, such as that of a dial-out replica to a member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use quorumlite_base::env;
use quorumlite_base::error::Error;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::call::{CallError, Calls, PendingCall};
use crate::connection::SendQueue;
use crate::handshake::Established;
use crate::outgoing::{lost, run, too_large};
use crate::wire::Frame;
use crate::{Limits, Peer};

/// One connection. It never reconnects, because its owner may prefer another member. Dropping it
/// closes it.
pub struct Link {
    pub peer: Peer,
    address: Arc<str>,
    send_queue: SendQueue,
    calls: Arc<Calls>,
    closed: CancellationToken,
}

impl Link {
    pub(super) fn start(
        Established { reader, writer, peer }: Established,
        address: Arc<str>,
        limits: Limits,
        closed: CancellationToken,
        tasks: &TaskTracker,
    ) -> Link {
        let (send_queue, queue) = SendQueue::new(&limits);
        let calls = Arc::<Calls>::default();
        let interrupted = closed.clone().cancelled_owned().map(|()| Error::closed());
        let running =
            run(limits, interrupted, address.clone(), calls.clone(), reader, writer, queue);
        let ended = closed.clone().drop_guard();
        env::spawn_tracked(tasks, async move {
            running.await;
            drop(ended);
        });
        Link { peer, address, send_queue, calls, closed }
    }

    /// Sends a request and waits for its response, as [`Client::call`](crate::Client::call).
    pub async fn call(
        &self,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        if body.len() > self.peer.lane.max_body() {
            return Err(CallError::NotSent(too_large(body.len(), self.peer.lane)));
        }
        let deadline = env::now() + timeout.min(env::FOREVER);
        let (id, answer) = self.calls.register().map_err(CallError::NotSent)?;
        let call = PendingCall::new(id, self.calls.clone(), answer, self.address.clone(), deadline);
        match env::timeout_at(deadline, self.send_queue.push(Frame::request(id, method, body)))
            .await
        {
            Ok(Ok(())) => call.wait().await,
            _ => Err(CallError::NotSent(lost(&self.address, "it accepts no requests"))),
        }
    }

    /// Closes the connection, which ends all calls.
    pub fn close(&self) {
        self.calls.close(lost(&self.address, "this node closed it"));
        self.closed.cancel();
    }

    /// Waits until the connection has closed, and returns the reason.
    pub async fn closed(&self) -> Error {
        self.closed.cancelled().await;
        self.calls.closed().unwrap_or_else(Error::closed)
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}
