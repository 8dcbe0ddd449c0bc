//! Opens one connection to a node's owner.

use std::io;
use std::path::Path;
use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::env::acceptor::{CONNECT_ATTEMPTS, CONNECT_PAUSE};
use quorumlite_base::env::local_socket::{self, Stream, WakeSocket};
use quorumlite_base::error::{Error, ErrorCode, Result};

use crate::ipc::protocol::{
    FrameReader, Hello, MAX_REPLY_BYTES, PREAMBLE, SOCKET, VERSIONS, Welcome, frame, unsupported,
    write_all,
};

/// A connection that the owner has accepted.
pub(super) struct Accepted {
    pub(super) stream: Stream,
    pub(super) reader: FrameReader,
    pub(super) welcome: Welcome,
}

/// Returns `None` if no owner listens, or if it disconnects or is silent until `deadline`.
pub(super) async fn handshake(
    dir: &Path,
    hello: Hello,
    deadline: Instant,
) -> Result<Option<Accepted>> {
    let (min_version, max_version) = VERSIONS.into_inner();
    let hello = Hello { min_version, max_version, ..hello };
    env::timeout_at(deadline, exchange(dir, &hello)).await.unwrap_or(Ok(None))
}

async fn exchange(dir: &Path, hello: &Hello) -> Result<Option<Accepted>> {
    let Some(stream) = connect(dir).await? else { return Ok(None) };
    let greeting = [&PREAMBLE[..], &frame(hello)[..]].concat();
    // An owner that refuses the connection may have sent its reason and closed already.
    let _ = write_all(&stream, &greeting).await;
    let mut reader = FrameReader::new(MAX_REPLY_BYTES);
    let welcome = reader.receive::<Welcome>(&stream).await;
    match welcome {
        Ok(Welcome { error: Some(error), .. }) => Err(error.into()),
        Ok(welcome) if VERSIONS.contains(&welcome.version) => {
            Ok(Some(Accepted { stream, reader, welcome }))
        }
        Err(error) if error.kind() != io::ErrorKind::InvalidData => Ok(None),
        _ => {
            let message = "the process that owns the node uses an unknown protocol: use the same \
                           version of Quorumlite in all processes";
            Err(unsupported().with_message(message.to_owned()))
        }
    }
}

async fn connect(dir: &Path) -> Result<Option<Stream>> {
    for _ in 0..CONNECT_ATTEMPTS {
        let was_woken = WakeSocket::wake(dir, SOCKET);
        match local_socket::connect(dir, SOCKET) {
            Ok(stream) => return Ok(Some(stream)),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let message = format!(
                    "only the user who runs the node in {} may connect to it",
                    dir.display()
                );
                return Err(Error::new(ErrorCode::ConfigPermission, message));
            }
            Err(error) if was_woken || error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => break,
        }
        env::sleep(CONNECT_PAUSE).await;
    }
    Ok(None)
}
