//! Connections as [`Own`] ones.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::{Domain, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

use super::fork::{Own, Whole};

/// Connects to `address`. A child that is forked meanwhile has nothing of it: the other side would take the
/// connection for alive as long as the child is.
pub(crate) async fn connect(address: SocketAddr) -> io::Result<Own<TcpStream>> {
    let stream = {
        let _whole = Whole::new();
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        match socket.connect(&address.into()) {
            Err(e) if !is_under_way(&e) => return Err(e),
            _ => Own::stream(TcpStream::from_std(socket.into())?)?,
        }
    };
    stream.writable().await?;
    match stream.take_error()? {
        Some(e) => Err(e),
        None => Ok(stream),
    }
}

/// What may wait in a socket beside what is on its way, in bytes. Were it some megabytes, then on a slow link the
/// socket would take in nothing more for a minute, as if the other side did not.
#[cfg(any(target_os = "linux", target_os = "android"))]
const UNSENT: u32 = 128 << 10;

/// Suits a connection to messages that somebody waits for. One without that works, only slower.
pub(crate) fn tune(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT);
}

/// Listens at `address`, the first one that can be had of those that it resolves to. As [`connect`], with regard to
/// children.
pub(crate) async fn listen(address: &str) -> io::Result<Own<TcpListener>> {
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in tokio::net::lookup_host(address).await? {
        match listen_at(address) {
            Ok(listener) => return Ok(listener),
            Err(e) => refused = e,
        }
    }
    Err(refused)
}

/// Frees the address now. To close the listener would not, while a child that was just forked has not let go of its copy.
pub(crate) fn stop_listening(listener: &TcpListener) {
    // Not every system does that for a listener.
    let _ = socket2::SockRef::from(listener).shutdown(std::net::Shutdown::Both);
}

fn listen_at(address: SocketAddr) -> io::Result<Own<TcpListener>> {
    let _whole = Whole::new();
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // So that a node can come back at once; on Windows it means something else.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(1024)?;
    Own::listener(TcpListener::from_std(socket.into())?)
}

fn is_under_way(e: &io::Error) -> bool {
    e.kind() == io::ErrorKind::WouldBlock || e.raw_os_error() == Some(libc::EINPROGRESS)
}

impl Own<TcpListener> {
    /// Takes a listener of the current runtime's.
    pub(crate) fn listener(opened: TcpListener) -> io::Result<Own<TcpListener>> {
        Own::moved(opened, TcpListener::into_std, TcpListener::from_std)
    }
}

impl Own<TcpStream> {
    /// Takes a connection of the current runtime's.
    pub(crate) fn stream(opened: TcpStream) -> io::Result<Own<TcpStream>> {
        Own::moved(opened, TcpStream::into_std, TcpStream::from_std)
    }
}

impl AsyncRead for Own<TcpStream> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut **self).poll_read(cx, buf)
    }
}

impl AsyncWrite for Own<TcpStream> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut **self).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut **self).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        (**self).is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut **self).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut **self).poll_shutdown(cx)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_is_free_though_a_copy_of_its_listener_is_open() {
        let first = listen("127.0.0.1:0").await.unwrap();
        let address = first.local_addr().unwrap();
        assert_eq!(listen_at(address).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        stop_listening(&first);
        listen_at(address).unwrap();
    }
}
