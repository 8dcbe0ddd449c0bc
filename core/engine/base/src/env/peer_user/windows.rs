//! Finds a socket's process in the system's table of connections, and compares its user with ours.

use std::io;
use std::net::{IpAddr, SocketAddr};

use windows_sys::Win32::NetworkManagement::IpHelper::{
    GetExtendedTcpTable, MIB_TCP6ROW_OWNER_PID, MIB_TCPROW_OWNER_PID,
    TCP_TABLE_OWNER_PID_CONNECTIONS,
};

use super::PeerUser;
use crate::host::user::is_own_process;

const AF_INET: u32 = 2;
const AF_INET6: u32 = 23;
const ERROR_INSUFFICIENT_BUFFER: u32 = 122;

/// The user of the socket that is bound to `at` and connected to `to`.
pub(super) fn user_of_socket(at: SocketAddr, to: SocketAddr) -> io::Result<PeerUser> {
    // SAFETY: these are the rows of the two tables.
    let (v4, v6) = unsafe {
        (table::<MIB_TCPROW_OWNER_PID>(AF_INET)?, table::<MIB_TCP6ROW_OWNER_PID>(AF_INET6)?)
    };
    let v4 = v4.iter().map(|row| {
        let local = address(row.dwLocalAddr.to_ne_bytes(), row.dwLocalPort);
        (local, address(row.dwRemoteAddr.to_ne_bytes(), row.dwRemotePort), row.dwOwningPid)
    });
    let v6 = v6.iter().map(|row| {
        let local = address(row.ucLocalAddr, row.dwLocalPort);
        (local, address(row.ucRemoteAddr, row.dwRemotePort), row.dwOwningPid)
    });
    Ok(match v4.chain(v6).find(|(local, remote, _)| (*local, *remote) == (at, to)) {
        None | Some((_, _, 0)) => PeerUser::Unknown,
        Some((_, _, process)) => match is_own_process(process) {
            Ok(true) => PeerUser::Trusted,
            Ok(false) => PeerUser::Other,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => PeerUser::Other,
            // It has exited.
            Err(_) => PeerUser::Unknown,
        },
    })
}

fn address(ip: impl Into<IpAddr>, port: u32) -> SocketAddr {
    SocketAddr::new(ip.into().to_canonical(), u16::from_be(port as u16))
}

/// # Safety
/// `Row` is the type of the rows for `family`.
unsafe fn table<Row: Copy>(family: u32) -> io::Result<Vec<Row>> {
    // The number of rows, and then the rows.
    let mut words = vec![0_u32];
    loop {
        let mut size = size_of_val(&words[..]) as u32;
        let buffer = words.as_mut_ptr().cast();
        let class = TCP_TABLE_OWNER_PID_CONNECTIONS;
        // SAFETY: the buffer has `size` bytes.
        match unsafe { GetExtendedTcpTable(buffer, &raw mut size, 0, family, class, 0) } {
            0 => break,
            // Leave room for connections that open meanwhile.
            ERROR_INSUFFICIENT_BUFFER => words.resize(2 * size as usize / size_of::<u32>(), 0),
            code => return Err(io::Error::from_raw_os_error(code.cast_signed())),
        }
    }
    // SAFETY: the system has written that many rows, whose alignment is that of a word.
    let rows = unsafe { std::slice::from_raw_parts(words[1..].as_ptr().cast(), words[0] as usize) };
    Ok(rows.to_vec())
}
