//! [`Link`]: the channel between one connection and the node.

use std::io::{self, Read, Write};
use std::path::Path;

use quorumlite_base::env;
use quorumlite_base::env::acceptor::CONNECT_ATTEMPTS;
use quorumlite_base::env::local_socket::{SyncStream, WakeSocket, connect_blocking};
use quorumlite_pages::proto::{Reply, Request, SOCKET, frame, receive_more, take_frame};

/// Carries requests to the node, and its replies back. When it is dropped, the node releases all that
/// the connection held.
pub trait Link: Send {
    /// # Errors
    /// The node is gone, and has not received `request`.
    fn send(&mut self, request: Request) -> io::Result<()>;

    /// Waits for the next reply.
    ///
    /// # Errors
    /// The node is gone.
    fn receive(&mut self) -> io::Result<Reply>;
}

/// Opens a link.
pub type Connector = Box<dyn Fn() -> io::Result<Box<dyn Link>> + Send + Sync>;

/// Connects to the process that owns the data directory `dir`.
pub(crate) fn connect_socket(dir: &Path) -> io::Result<Box<dyn Link>> {
    let (mut attempts, pause) = CONNECT_ATTEMPTS;
    loop {
        let was_woken = WakeSocket::wake(dir, SOCKET);
        match connect_blocking(dir, SOCKET) {
            Err(_) if was_woken && attempts > 1 => attempts -= 1,
            stream => return Ok(Box::new(Socket { stream: stream?, received: Vec::new() })),
        }
        env::block_for(pause);
    }
}

struct Socket {
    stream: SyncStream,
    received: Vec<u8>,
}

impl Link for Socket {
    fn send(&mut self, request: Request) -> io::Result<()> {
        self.stream.write_all(&frame(&request))
    }

    fn receive(&mut self) -> io::Result<Reply> {
        loop {
            if let Some(reply) = take_frame(&mut self.received)? {
                return Ok(reply);
            }
            match receive_more(&mut self.received, |buffer| self.stream.read(buffer)) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                received => received?,
            }
        }
    }
}
