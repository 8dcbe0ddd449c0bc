//! Asks the kernel about one socket: <https://man7.org/linux/man-pages/man7/sock_diag.7.html>.
//!
//! `/proc/net/tcp` has the same facts, but lists all sockets, and can miss one while others close.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};

use super::PeerUser;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_LISTEN: u8 = 10;
const LOOPBACK_INTERFACE: u32 = 1;
/// Stands for every user who has no ID in this process's user namespace.
const OVERFLOW_USER: u32 = 65_534;

/// The size of `nlmsghdr`, and the offset of its type.
const HEADER: usize = 16;
const MESSAGE_TYPE: usize = 4;
/// Offsets in a reply with an `inet_diag_msg`.
const STATE: usize = HEADER + 1;
const USER: usize = HEADER + 64;
const INODE: usize = HEADER + 68;

/// The user of the socket that is bound to `at` and connected to `to`.
pub(super) fn user_of_socket(at: SocketAddr, to: SocketAddr) -> io::Result<PeerUser> {
    let reply = ask(&request(at, to)).map_err(|error| match error {
        Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS => io::Error::from(error),
        _ => io::Error::new(io::ErrorKind::Unsupported, error),
    })?;
    let number = |at: usize| u32::from_ne_bytes(std::array::from_fn(|i| reply[at + i]));
    let is_found = reply[MESSAGE_TYPE..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    // If there is no such connection, the kernel describes a listener at that address instead.
    let is_connection = is_found && reply[STATE] != TCP_LISTEN;
    // A socket without an inode belongs to no process, and its user may be given as root.
    if !is_connection || number(INODE) == 0 {
        return Ok(PeerUser::Unknown);
    }
    Ok(if is_trusted(number(USER)) { PeerUser::Trusted } else { PeerUser::Other })
}

fn is_trusted(user: u32) -> bool {
    let is_ambiguous = user == OVERFLOW_USER && !are_all_users_mapped();
    user == 0 || (user == rustix::process::geteuid().as_raw() && !is_ambiguous)
}

fn are_all_users_mapped() -> bool {
    let map = std::fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    map.split_whitespace().eq(["0", "0", "4294967295"])
}

/// The kernel answers during the write, so this never waits. The reply is cut off or padded.
fn ask(request: &[u8]) -> Result<[u8; INODE + 4], Errno> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let protocol = Some(netlink::SOCK_DIAG);
    let kernel = socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, protocol)?;
    rustix::io::write(&kernel, request)?;
    let mut reply = [0; _];
    rustix::io::read(&kernel, &mut reply)?;
    Ok(reply)
}

/// An `nlmsghdr` and an `inet_diag_req_v2`.
fn request(at: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let family = if at.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let (all_states, any_cookie) = ([u8::MAX; 4], [u8::MAX; 8]);
    let body = [
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0][..],
        &all_states,
        &at.port().to_be_bytes(),
        &to.port().to_be_bytes(),
        &padded(at.ip()),
        &padded(to.ip()),
        &LOOPBACK_INTERFACE.to_ne_bytes(),
        &any_cookie,
    ]
    .concat();
    let length = (HEADER + body.len()) as u32;
    let flags = libc::NLM_F_REQUEST as u16;
    let sequence_and_sender = [0; 8];
    [
        &length.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &flags.to_ne_bytes(),
        &sequence_and_sender,
        &body,
    ]
    .concat()
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}
