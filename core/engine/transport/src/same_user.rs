//! Limits connections without TLS to the processes of one operating system user.

use std::io;
use std::time::Duration;

use quorumlite_base::backoff::Backoff;
use quorumlite_base::env;
use quorumlite_base::env::socket::{PeerUser, Stream};
use quorumlite_base::error::{Error, ErrorCode, Result};

/// The pauses while a listener has not accepted the connection.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(50));

const ADVICE: &str = "give every node the same secret, or set insecure=True to let anyone in";

/// Checks a connection that this node has accepted.
///
/// # Errors
/// The outer one may pass. The inner one is the refusal for the peer.
pub(super) fn check_caller(tcp: &Stream) -> io::Result<Result<()>> {
    let refusal = "it has no secret, so it admits only the operating system user who runs it";
    match tcp.peer_user() {
        Ok(PeerUser::Trusted) => Ok(Ok(())),
        Ok(PeerUser::Other | PeerUser::Unknown) => Ok(Err(forbidden(refusal))),
        Err(error) => unless_unsupported(error),
    }
}

/// Checks the listener at `address` before anything is sent to it. The caller sets the deadline.
///
/// # Errors
/// As [`check_caller`].
pub(super) async fn check_listener(tcp: &mut Stream, address: &str) -> io::Result<Result<()>> {
    let mut attempts = 0_u32;
    loop {
        match tcp.peer_user() {
            Ok(PeerUser::Trusted) => return Ok(Ok(())),
            Ok(PeerUser::Other) => {
                let reason = format!(
                    "{address} belongs to another user or machine, and this node has no secret"
                );
                return Ok(Err(forbidden(&reason)));
            }
            Ok(PeerUser::Unknown) => {}
            Err(error) => return unless_unsupported(error),
        }
        if let Ok(peeked) = env::timeout(BACKOFF.pause(attempts), tcp.peek(&mut [0])).await {
            return Err(match peeked? {
                0 => io::ErrorKind::UnexpectedEof.into(),
                _ => io::Error::new(io::ErrorKind::InvalidData, "it spoke before the handshake"),
            });
        }
        attempts = attempts.saturating_add(1);
    }
}

fn unless_unsupported(error: io::Error) -> io::Result<Result<()>> {
    if error.kind() != io::ErrorKind::Unsupported {
        return Err(error);
    }
    Ok(Err(forbidden("there is no secret, and this system does not tell which user has connected")))
}

fn forbidden(reason: &str) -> Error {
    Error::new(ErrorCode::ForbiddenCredentials, format!("{reason}; {ADVICE}"))
}
