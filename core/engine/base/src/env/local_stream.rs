//! Connections of a local socket: a [`Stream`] for tasks, and a [`SyncStream`] for threads.
//!
//! Forked children inherit neither, and writing raises no `SIGPIPE`.

use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::geteuid;
use socket2::{SockRef, Socket};
use tokio::io::Interest;
use tokio::net::UnixStream;

use crate::host::folder::FileId;
use crate::host::fork::CloseOnFork;

/// How long a read or write of a [`SyncStream`] blocks before it fails with `WouldBlock`.
pub const BLOCKING_TIME: Duration = Duration::from_millis(100);
#[cfg(not(target_vendor = "apple"))]
const SEND_FLAGS: i32 = libc::MSG_NOSIGNAL;
/// `SO_NOSIGPIPE` is set instead.
#[cfg(target_vendor = "apple")]
const SEND_FLAGS: i32 = 0;

/// A connection that is registered with the runtime. It can be read and written concurrently.
pub struct Stream(pub(super) CloseOnFork<UnixStream>);

impl Stream {
    /// The caller must have held a `ForkGuard` since it opened `stream`.
    pub(super) fn new(stream: UnixStream) -> io::Result<Stream> {
        #[cfg(target_vendor = "apple")]
        SockRef::from(&stream).set_nosigpipe(true)?;
        CloseOnFork::moved(stream, UnixStream::into_std, UnixStream::from_std).map(Stream)
    }

    /// Whether the peer runs as this process's user, or as root, who can read the files anyway.
    pub fn is_trusted(&self) -> bool {
        self.0.peer_cred().is_ok_and(|peer| [geteuid().as_raw(), 0].contains(&peer.uid()))
    }

    /// Whether the peer is known to run as another user.
    pub fn is_other_user(&self) -> bool {
        self.0.peer_cred().is_ok_and(|peer| peer.uid() != geteuid().as_raw())
    }

    /// The ID of the peer's process, if the system tells it.
    pub fn peer_process(&self) -> Option<u32> {
        self.0.peer_cred().ok()?.pid()?.try_into().ok()
    }

    /// Waits until an operation of this kind may succeed.
    pub async fn ready(&self, interest: Interest) -> io::Result<()> {
        self.0.ready(interest).await.map(drop)
    }

    /// Reads, or fails with `WouldBlock`.
    pub fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }

    /// Writes, or fails with `WouldBlock`. It needs no runtime.
    pub fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let send = || SockRef::from(&*self.0).send_with_flags(bytes, SEND_FLAGS);
        self.0.try_io(Interest::WRITABLE, send)
    }
}

/// A connection whose reads and writes block.
pub struct SyncStream {
    pub(super) socket: CloseOnFork<Socket>,
    id: FileId,
}

impl SyncStream {
    /// The caller must have held a `ForkGuard` since it opened `socket`.
    pub(super) fn new(socket: Socket) -> io::Result<SyncStream> {
        #[cfg(target_vendor = "apple")]
        socket.set_nosigpipe(true)?;
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(Some(BLOCKING_TIME))?;
        socket.set_write_timeout(Some(BLOCKING_TIME))?;
        let socket = CloseOnFork::new(socket)?;
        Ok(SyncStream { id: FileId::of_descriptor(socket.as_raw_fd())?, socket })
    }

    /// Whether its descriptor is still this socket. An application may close all descriptors.
    pub fn is_still_open(&self) -> bool {
        FileId::of_descriptor(self.socket.as_raw_fd()).is_ok_and(|id| id == self.id)
    }

    /// A thread that blocks in `read` is also woken, for nothing, when the peer reads its request.
    pub(super) fn await_bytes(&self) -> io::Result<()> {
        let mut events = [PollFd::new(&*self.socket, PollFlags::IN)];
        if poll(&mut events, Some(&BLOCKING_TIME.try_into().map_err(io::Error::other)?))? == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(())
    }
}

impl Read for SyncStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.await_bytes()?;
        self.socket.read(buffer)
    }
}

impl io::Write for SyncStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.send_with_flags(bytes, SEND_FLAGS)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
