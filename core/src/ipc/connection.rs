//! The client's end of one connection to a node.

use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use prost::Message;
use quorumlite_base::env;
use quorumlite_base::env::local_socket::WakeSocket;
use quorumlite_base::env::{FOREVER, local_socket};
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_cluster::consensus::codec::{encode, malformed};
use tokio::io::AsyncWriteExt;

use super::SOCKET;
use super::wire::{
    Frames, HELLO, Io, MAX_REQUEST_BYTES, Reply, ReplyBody, Request, RequestBody, frames, to_micros,
};

/// The default timeout for connecting.
const TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) struct Connection {
    frames: Frames<Box<dyn Io>>,
    /// The ID of the last request.
    id: u64,
    /// The reply to the last request is unread.
    is_waiting: bool,
}

impl Connection {
    /// Connects to the node in `dir`. Returns `None` if no node listens there.
    pub(super) async fn to(dir: &Path, timeout: Option<Duration>) -> Result<Option<Connection>> {
        let deadline = env::now() + timeout.unwrap_or(TIMEOUT).min(FOREVER);
        let attempts = async {
            loop {
                let has_wake_socket = WakeSocket::wake(dir);
                match local_socket::connect(dir, SOCKET).await {
                    Ok(stream) => {
                        // On `None` the listener has just closed, so wake it again.
                        if let Some(connection) = Connection::over(Box::new(stream)).await? {
                            return Ok(Some(connection));
                        }
                    }
                    Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
                        let dir = dir.display();
                        let message =
                            format!("only the user of the node in {dir} may attach to it");
                        return Err(Error::config("CONFIG_PERMISSION", message));
                    }
                    Err(e) if e.kind() != io::ErrorKind::WouldBlock && !has_wake_socket => {
                        return Ok(None);
                    }
                    Err(_) => {}
                }
                env::sleep(POLL_INTERVAL).await;
            }
        };
        env::timeout_at(deadline, attempts).await.unwrap_or_else(|_| {
            Err(failed(format!(
                "the node in {} accepts no connections: its process is suspended, is out of file \
                 descriptors, or cannot create a socket in that directory (see its log)",
                dir.display()
            )))
        })
    }

    /// Performs the handshake. Returns `None` if the node disconnects without a reply.
    pub(super) async fn over(mut io: Box<dyn Io>) -> Result<Option<Connection>> {
        // A node that refuses the connection may have sent its error and closed already.
        let _ = io.write_all(HELLO).await;
        let mut connection = Connection { frames: frames(io), id: 0, is_waiting: false };
        match connection.reply().await {
            Ok(_) => Ok(Some(connection)),
            Err(e) if e.code() == "ATTACH_FAILED" => Ok(None),
            Err(e) => Err(e),
        }
    }

    pub(super) async fn call(
        &mut self,
        body: RequestBody,
        timeout: Option<Duration>,
    ) -> Result<Option<ReplyBody>> {
        // While the node writes a long reply to a dropped call, it cannot read a long request.
        if self.is_waiting {
            self.exchange(RequestBody::Cancel(()), None).await?;
        }
        self.exchange(body, timeout).await
    }

    async fn exchange(
        &mut self,
        body: RequestBody,
        timeout: Option<Duration>,
    ) -> Result<Option<ReplyBody>> {
        self.id += 1;
        let request = Request { id: self.id, timeout_us: timeout.map(to_micros), body: Some(body) };
        if request.encoded_len() > MAX_REQUEST_BYTES {
            let message = "more than 64 MB cannot be sent at once: send it in parts";
            return Err(Error::new(ErrorKind::Busy, "BUSY_COMMAND_TOO_LARGE", message));
        }
        self.is_waiting = true;
        self.frames.send(encode(&request)).await.map_err(|e| disconnected().with_source(e))?;
        self.reply().await
    }

    pub(super) async fn reply(&mut self) -> Result<Option<ReplyBody>> {
        loop {
            let frame = self.frames.next().await.ok_or_else(disconnected)?;
            let frame = frame.map_err(|e| disconnected().with_source(e))?;
            let reply = Reply::decode(frame).map_err(|_| unexpected())?;
            if reply.id == self.id {
                self.is_waiting = false;
                return match reply.body {
                    Some(ReplyBody::Error(error)) => Err(error.into()),
                    body => Ok(body),
                };
            }
        }
    }
}

fn failed(message: String) -> Error {
    Error::new(ErrorKind::Unavailable, "ATTACH_FAILED", message)
}

pub(super) fn disconnected() -> Error {
    let message = "the node was closed, or its process has ended. An open transaction is rolled back; a write \
                   in progress may have been applied";
    failed(message.to_owned()).with_retryable(false)
}

pub(super) fn unexpected() -> Error {
    malformed("a reply from the node")
}
