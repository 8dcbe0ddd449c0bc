//! Asks the kernel about one socket: <https://man7.org/linux/man-pages/man7/sock_diag.7.html>.
//!
//! Emulators and sandboxes may lack that call. `/proc/net/tcp` then has the same facts, but it lists
//! all sockets, so it is slow, and can miss one while others close.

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
    match ask(&request(at, to)) {
        Ok(reply) => Ok(user_in_reply(&reply)),
        Err(error @ (Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS)) => {
            Err(error.into())
        }
        Err(_) => Ok(user_in_tables(at, to)),
    }
}

fn user_in_reply(reply: &[u8; INODE + 4]) -> PeerUser {
    let number = |at: usize| u32::from_ne_bytes(std::array::from_fn(|i| reply[at + i]));
    let is_found = reply[MESSAGE_TYPE..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    // If there is no such connection, the kernel describes a listener at that address instead.
    let is_connection = is_found && reply[STATE] != TCP_LISTEN;
    if is_connection { classify(number(USER), number(INODE) != 0) } else { PeerUser::Unknown }
}

fn user_in_tables(at: SocketAddr, to: SocketAddr) -> PeerUser {
    let (locals, remotes) = (table_forms(at), table_forms(to));
    for table in ["/proc/net/tcp", "/proc/net/tcp6"] {
        for line in std::fs::read_to_string(table).unwrap_or_default().lines() {
            let fields: Vec<&str> = line.split_whitespace().collect();
            if let [_, local, remote, _, _, _, _, user, _, inode, ..] = fields[..]
                && locals.iter().any(|form| form == local)
                && remotes.iter().any(|form| form == remote)
                && let Ok(user) = user.parse()
            {
                return classify(user, inode != "0");
            }
        }
    }
    PeerUser::Unknown
}

/// How the tables may show `address`. A dual-stack socket has the mapped form.
fn table_forms(address: SocketAddr) -> Vec<String> {
    let form = |octets: &[u8]| -> String {
        let words = octets.as_chunks::<4>().0.iter();
        let ip: String = words.map(|word| format!("{:08X}", u32::from_ne_bytes(*word))).collect();
        format!("{ip}:{:04X}", address.port())
    };
    match address.ip() {
        IpAddr::V4(ip) => vec![form(&ip.octets()), form(&ip.to_ipv6_mapped().octets())],
        IpAddr::V6(ip) => vec![form(&ip.octets())],
    }
}

/// A socket without an inode belongs to no process, and its user may be given as root.
fn classify(user: u32, has_inode: bool) -> PeerUser {
    match (has_inode, is_trusted(user)) {
        (false, _) => PeerUser::Unknown,
        (true, true) => PeerUser::Trusted,
        (true, false) => PeerUser::Other,
    }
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

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn the_tables_know_a_socket_until_it_closes() {
        for host in ["127.0.0.1", "::ffff:127.0.0.1", "::1"] {
            // The machine may have no IPv6.
            let Ok(listener) = TcpListener::bind((host, 0)) else { continue };
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let ends = [client.local_addr().unwrap(), client.peer_addr().unwrap()];
            let [at, to] = ends.map(|end| SocketAddr::new(end.ip().to_canonical(), end.port()));
            // One reading can miss it.
            assert!((0..100).any(|_| user_in_tables(at, to) == PeerUser::Trusted), "{host}");
            drop(client);
            assert_eq!(user_in_tables(at, to), PeerUser::Unknown);
        }
    }
}
