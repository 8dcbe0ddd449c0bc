//! Accepts the connections of other processes on a socket in the data directory. Only the owner of
//! that directory can open it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::local_socket::{Listener, Stream};
use quorumlite_pages::proto::{Reply, Request, SOCKET, frame, receive_more, take_frame};
use tokio::io::Interest;
use tracing::Instrument;

use super::Databases;
use super::session::Channel;

/// The pause after a failure, such as running out of descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// An idle connection keeps at most this much of its buffer.
const KEPT_BYTES: usize = 16 << 10;

struct Socket {
    stream: Stream,
    received: Vec<u8>,
}

impl Databases {
    /// Listens until the node closes. A failure is only logged, since the node still replicates.
    pub(super) fn listen(self: &Arc<Self>) {
        let listener = match Listener::bind(self.store.places().dir(), SOCKET) {
            Ok(listener) => listener,
            Err(error) => {
                return tracing::warn!(%error, "cannot create the socket for SQLite connections");
            }
        };
        let (this, (tasks, stop)) = (self.clone(), &self.sessions);
        let accept = async move {
            loop {
                match listener.accept().await {
                    Ok(stream) => this.serve(Socket { stream, received: Vec::new() }),
                    Err(_) => env::sleep(RETRY_DELAY).await,
                }
            }
        };
        env::spawn_tracked(tasks, stop.clone().run_until_cancelled_owned(accept).in_current_span());
    }
}

impl Channel for Socket {
    async fn receive(&mut self) -> Option<Request> {
        loop {
            if let Some(request) = take_frame(&mut self.received).ok()? {
                self.received.shrink_to(KEPT_BYTES);
                return Some(request);
            }
            self.stream.ready(Interest::READABLE).await.ok()?;
            match receive_more(&mut self.received, |buffer| self.stream.try_read(buffer)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                received => received.ok()?,
            }
        }
    }

    /// If this fails, so does the next `receive`.
    async fn send(&mut self, reply: Reply) {
        let frame = frame(&reply);
        let mut rest = &frame[..];
        while !rest.is_empty() && self.stream.ready(Interest::WRITABLE).await.is_ok() {
            match self.stream.try_write(rest) {
                Ok(bytes) => rest = &rest[bytes..],
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return,
            }
        }
    }
}
