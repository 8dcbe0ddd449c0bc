//! [`PeerUser`]: whose process has the other end of a TCP connection on this machine.
//!
//! Every user can connect to a loopback port, and can listen on a free one. So a connection without
//! credentials is trusted only if the operating system confirms the user.

#[cfg_attr(target_os = "linux", path = "linux.rs")]
#[cfg_attr(target_os = "macos", path = "macos.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;

/// The answer of the operating system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerUser {
    /// The user of this process, or root.
    Trusted,
    /// Another user, or another machine.
    Other,
    /// No process that this one can see has it. It may be closed already, or not accepted yet.
    Unknown,
}

/// # Errors
/// `Unsupported` if this system does not tell. Other errors may pass.
pub(super) fn of(stream: &TcpStream) -> io::Result<PeerUser> {
    let own = canonical(stream.local_addr()?);
    let peer = canonical(stream.peer_addr()?);
    if !own.ip().is_loopback() && !peer.ip().is_loopback() {
        return Ok(PeerUser::Other);
    }
    let user = system::user_of_socket(peer, own)?;
    let is_blind = user == PeerUser::Unknown && system::user_of_socket(own, peer)? == user;
    // This fails after a reset, when the addresses may be those of a newer connection.
    stream.peer_addr()?;
    if is_blind { Err(io::ErrorKind::Unsupported.into()) } else { Ok(user) }
}

/// Converts an IPv4 address that a dual-stack socket has mapped into IPv6.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn both_ends_are_recognized_in_every_family() {
        let mapped = "::ffff:127.0.0.1";
        let hosts = [("127.0.0.1", "127.0.0.1"), ("::1", "::1"), ("127.0.0.1", mapped)];
        for (listening, dialled) in hosts.into_iter().chain([(mapped, "127.0.0.1")]) {
            // The machine may have no IPv6.
            let Ok(listener) = TcpListener::bind((listening, 0)).await else { continue };
            let port = listener.local_addr().unwrap().port();
            let Ok(client) = TcpStream::connect((dialled, port)).await else { continue };
            assert_eq!(of(&client).unwrap(), PeerUser::Unknown);
            let (server, _) = listener.accept().await.unwrap();
            assert_eq!(of(&client).unwrap(), PeerUser::Trusted);
            assert_eq!(of(&server).unwrap(), PeerUser::Trusted);
        }
    }

    /// The kernel reports root as the user of a closed socket.
    #[tokio::test]
    async fn a_peer_that_has_closed_is_not_trusted() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        client.shutdown().await.unwrap();
        server.read_to_end(&mut Vec::new()).await.unwrap();
        assert_eq!(of(&server).unwrap(), PeerUser::Trusted);
        drop(client);
        assert_eq!(of(&server).unwrap(), PeerUser::Unknown);
    }
}
