//! A system that does not tell who has a socket. Android and iOS hide that from applications.

use std::io;
use std::net::SocketAddr;

use super::PeerUser;

pub(super) fn user_of_socket(_at: SocketAddr, _to: SocketAddr) -> io::Result<PeerUser> {
    Err(io::ErrorKind::Unsupported.into())
}
