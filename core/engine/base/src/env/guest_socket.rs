//! The socket on which a node that runs as root serves **guests**: processes that may not enter its
//! data directory. Only Linux has it.
//!
//! It has an abstract address (<https://man7.org/linux/man-pages/man7/unix.7.html>), to which every
//! user can connect. Both ends can attach open files to their bytes.

use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::task::ready;

use rustix::net::sockopt::socket_peercred;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::Interest;
use tokio::net::UnixListener;

use super::local_stream::{Stream, SyncStream};
use crate::host::fork::{CloseOnFork, ForkGuard};

/// The system closes further files of a message.
const MAX_FILES: usize = 2;
const BACKLOG: i32 = 1024;

/// Accepts the connections of guests.
pub struct GuestListener(CloseOnFork<UnixListener>);

impl GuestListener {
    /// # Errors
    /// `AddrInUse` if another process has the address of the data directory `dir`.
    pub fn bind(dir: &Path) -> io::Result<GuestListener> {
        let address = address(&fs::metadata(dir)?)?;
        let _no_fork = ForkGuard::new();
        let socket = new_socket()?;
        socket.bind(&address)?;
        socket.listen(BACKLOG)?;
        let socket = UnixListener::from_std(socket.into())?;
        CloseOnFork::moved(socket, UnixListener::into_std, UnixListener::from_std)
            .map(GuestListener)
    }

    /// Returns the next connection, and the ID of its user.
    pub async fn accept(&self) -> io::Result<(Stream, u32)> {
        std::future::poll_fn(|cx| {
            let _no_fork = ForkGuard::new();
            let (stream, _) = ready!(self.0.poll_accept(cx))?;
            let user = stream.peer_cred()?.uid();
            Ok((Stream::new(stream)?, user)).into()
        })
        .await
    }
}

/// Connects to the node in `dir`.
///
/// # Errors
/// `PermissionDenied` unless root has the directory and the socket; `ConnectionRefused`.
pub fn connect(dir: &Path) -> io::Result<SyncStream> {
    let found = fs::metadata(dir)?;
    if found.uid() != 0 {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let _no_fork = ForkGuard::new();
    let socket = new_socket()?;
    socket.connect(&address(&found)?)?;
    if !socket_peercred(&socket)?.uid.is_root() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    SyncStream::new(socket)
}

fn new_socket() -> io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// The inode is the same for every path to the directory, and differs for a copy.
fn address(dir: &fs::Metadata) -> io::Result<SockAddr> {
    SockAddr::unix(format!("\0quorumlite.guests/{}/{}", dir.dev(), dir.ino()))
}

impl Stream {
    /// As [`Stream::try_read`], and adds the files that come with the bytes to `files`.
    pub fn try_read_with(&self, buffer: &mut [u8], files: &mut Vec<File>) -> io::Result<usize> {
        self.0.try_io(Interest::READABLE, || receive(self.0.as_fd(), buffer, files))
    }

    /// As [`Stream::try_write`], and attaches `files` to the first byte.
    pub fn try_write_with(&self, bytes: &[u8], files: &[BorrowedFd<'_>]) -> io::Result<usize> {
        self.0.try_io(Interest::WRITABLE, || send(self.0.as_fd(), bytes, files))
    }
}

impl SyncStream {
    /// As `read`, and adds the files that come with the bytes to `files`.
    pub fn read_with(&self, buffer: &mut [u8], files: &mut Vec<File>) -> io::Result<usize> {
        self.await_bytes()?;
        receive(self.socket.as_fd(), buffer, files)
    }

    /// As `write`, and attaches `files` to the first byte.
    pub fn write_with(&self, bytes: &[u8], files: &[BorrowedFd<'_>]) -> io::Result<usize> {
        send(self.socket.as_fd(), bytes, files)
    }
}

fn receive(socket: BorrowedFd<'_>, buffer: &mut [u8], files: &mut Vec<File>) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FILES))];
    let mut attached = RecvAncillaryBuffer::new(&mut space);
    let buffers = &mut [IoSliceMut::new(buffer)];
    let received = recvmsg(socket, buffers, &mut attached, RecvFlags::CMSG_CLOEXEC)?;
    for message in attached.drain() {
        if let RecvAncillaryMessage::ScmRights(descriptors) = message {
            files.extend(descriptors.map(File::from));
        }
    }
    // A peer could attach files to each byte of a message.
    files.truncate(MAX_FILES);
    Ok(received.bytes)
}

fn send(socket: BorrowedFd<'_>, bytes: &[u8], files: &[BorrowedFd<'_>]) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(MAX_FILES))];
    let mut attached = SendAncillaryBuffer::new(&mut space);
    if !files.is_empty() && !attached.push(SendAncillaryMessage::ScmRights(files)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    Ok(sendmsg(socket, &[IoSlice::new(bytes)], &mut attached, SendFlags::NOSIGNAL)?)
}
