//! Looks for a socket among the descriptors of this user's processes, with `libproc`. Only root may
//! inspect those of other users, so no other user is recognized, not even root.

use std::ffi::{c_int, c_void};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ptr::null_mut;

use super::PeerUser;

// From `sys/proc_info.h`.
const PROC_UID_ONLY: u32 = 4;
const PROC_PIDFDSOCKETINFO: c_int = 3;
const SOCKINFO_TCP: c_int = 2;
const INI_IPV4: u8 = 1;

/// `socket_fdinfo`, with an `in_sockinfo` in its union.
#[repr(C)]
struct SocketInfo {
    _file_and_socket: [u64; 32],
    kind: c_int,
    _reserved: u32,
    foreign_port: c_int,
    local_port: c_int,
    _generation_and_flags: [u32; 4],
    version: u8,
    _time_to_live: [u8; 7],
    foreign_address: [u8; 16],
    local_address: [u8; 16],
    _rest: [u8; 464],
}

const _: () = assert!(size_of::<SocketInfo>() == 792);

impl SocketInfo {
    fn of(process: c_int, descriptor: c_int) -> Option<SocketInfo> {
        let size = size_of::<SocketInfo>() as c_int;
        // SAFETY: all fields are integers, and the call writes at most `size` bytes.
        unsafe {
            let mut info: SocketInfo = std::mem::zeroed();
            let buffer = (&raw mut info).cast();
            let filled =
                libc::proc_pidfdinfo(process, descriptor, PROC_PIDFDSOCKETINFO, buffer, size);
            (filled == size).then_some(info)
        }
    }

    fn connects(&self, at: SocketAddr, to: SocketAddr) -> bool {
        self.kind == SOCKINFO_TCP
            && self.address(self.local_address, self.local_port) == at
            && self.address(self.foreign_address, self.foreign_port) == to
    }

    fn address(&self, bytes: [u8; 16], port: c_int) -> SocketAddr {
        let [.., a, b, c, d] = bytes;
        let is_ipv4 = self.version & INI_IPV4 != 0;
        let ip = if is_ipv4 { IpAddr::from([a, b, c, d]) } else { IpAddr::from(bytes) };
        SocketAddr::new(ip.to_canonical(), u16::from_be(port as u16))
    }
}

/// The user of the socket that is bound to `at` and connected to `to`.
pub(super) fn user_of_socket(at: SocketAddr, to: SocketAddr) -> io::Result<PeerUser> {
    // SAFETY: the call has no preconditions.
    let user = unsafe { libc::geteuid() };
    // SAFETY: `list` passes a buffer of that size.
    let others =
        list(|buffer, size| unsafe { libc::proc_listpids(PROC_UID_ONLY, user, buffer, size) });
    let mut processes = [std::process::id() as c_int].into_iter().chain(others);
    let is_found = processes.any(|process| sockets(process).any(|socket| socket.connects(at, to)));
    Ok(if is_found { PeerUser::Trusted } else { PeerUser::Unknown })
}

fn sockets(process: c_int) -> impl Iterator<Item = SocketInfo> {
    // SAFETY: `list` passes a buffer of that size.
    let numbers = list(|buffer, size| unsafe {
        libc::proc_pidinfo(process, libc::PROC_PIDLISTFDS, 0, buffer, size)
    });
    // Each `proc_fdinfo` has a descriptor and its type.
    let descriptors = numbers.as_chunks::<2>().0.to_vec().into_iter();
    let sockets = descriptors.filter(|[_, kind]| *kind == libc::PROX_FDTYPE_SOCKET);
    sockets.filter_map(move |[descriptor, _]| SocketInfo::of(process, descriptor))
}

/// Calls `fill` for the size in bytes, and then for the content. The list is empty if that fails.
fn list(fill: impl Fn(*mut c_void, c_int) -> c_int) -> Vec<c_int> {
    let count = |bytes: c_int| usize::try_from(bytes).unwrap_or(0) / size_of::<c_int>();
    let mut numbers: Vec<c_int> = vec![0; count(fill(null_mut(), 0))];
    let filled = fill(numbers.as_mut_ptr().cast(), size_of_val(&numbers[..]) as c_int);
    numbers.truncate(count(filled));
    numbers
}
