//! TCP [`Stream`] and [`Listener`] types that forked children do not inherit.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use socket2::{Domain, SockRef, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

use super::peer_user;
pub use super::peer_user::PeerUser;
use super::simulation::{self, simulator};
use crate::host::fork::{CloseOnFork, ForkGuard};

/// A connection.
pub enum Stream {
    Tcp(CloseOnFork<TcpStream>),
    Simulated(Box<dyn simulation::Stream>),
}

/// A listening socket.
pub enum Listener {
    Tcp(CloseOnFork<TcpListener>),
    Simulated(Box<dyn simulation::Listener>),
}

/// Resolves "host:port".
pub async fn look_up(address: &str) -> io::Result<impl Iterator<Item = SocketAddr>> {
    tokio::net::lookup_host(address).await
}

/// Connects to `address`. Forked children do not inherit the socket; otherwise the peer would see a
/// live connection for as long as a child runs.
pub async fn connect(address: SocketAddr) -> io::Result<Stream> {
    if let Some(simulator) = simulator() {
        return simulator.connect(address).await.map(Stream::Simulated);
    }
    let stream = {
        let _no_fork = ForkGuard::new();
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        match socket.connect(&address.into()) {
            Err(e) if !is_in_progress(&e) => return Err(e),
            _ => close_on_fork(TcpStream::from_std(socket.into())?)?,
        }
    };
    stream.writable().await?;
    match stream.take_error()? {
        Some(e) => Err(e),
        None => Ok(Stream::tuned(stream)),
    }
}

/// Limits unsent data in a socket. With megabytes buffered, a slow link would block writes for a
/// minute and look like a peer that has stopped reading.
#[cfg(any(target_os = "linux", target_os = "android"))]
const MAX_UNSENT_BYTES: u32 = 128 << 10;

/// Listens on the first available address that `address` resolves to. Not inherited by forked
/// children.
pub async fn listen(address: &str) -> io::Result<Listener> {
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in look_up(address).await? {
        match listen_at(address) {
            Ok(listener) => return Ok(listener),
            Err(e) => refused = e,
        }
    }
    Err(refused)
}

fn listen_at(address: SocketAddr) -> io::Result<Listener> {
    if let Some(simulator) = simulator() {
        return simulator.listen(address).map(Listener::Simulated);
    }
    let _no_fork = ForkGuard::new();
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    // Lets a restarted node bind immediately. The option has a different meaning on Windows.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(1024)?;
    let listener = TcpListener::from_std(socket.into())?;
    CloseOnFork::moved(listener, TcpListener::into_std, TcpListener::from_std).map(Listener::Tcp)
}

fn is_in_progress(e: &io::Error) -> bool {
    #[cfg(unix)]
    if e.raw_os_error() == Some(libc::EINPROGRESS) {
        return true;
    }
    e.kind() == io::ErrorKind::WouldBlock
}

fn close_on_fork(stream: TcpStream) -> io::Result<CloseOnFork<TcpStream>> {
    CloseOnFork::moved(stream, TcpStream::into_std, TcpStream::from_std)
}

impl Listener {
    /// Accepts a connection and returns it with the peer's address.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, from) = listener.accept().await?;
                Ok((Stream::tuned(close_on_fork(stream)?), from))
            }
            Listener::Simulated(listener) => {
                let (stream, from) = poll_fn(|cx| listener.poll_accept(cx)).await;
                Ok((Stream::Simulated(stream), from))
            }
        }
    }

    /// The bound address, with the actual port.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Listener::Tcp(listener) => listener.local_addr(),
            Listener::Simulated(listener) => Ok(listener.local_addr()),
        }
    }

    /// Frees the address immediately, even if a newly forked child still has a copy of the socket.
    pub fn stop(&self) {
        if let Listener::Tcp(listener) = self {
            // Some systems do not support shutting down a listener.
            let _ = SockRef::from(&**listener).shutdown(std::net::Shutdown::Both);
        }
    }
}

impl Stream {
    /// Configures the socket for low latency. Errors are ignored, since they only affect speed.
    fn tuned(stream: CloseOnFork<TcpStream>) -> Stream {
        let _ = stream.set_nodelay(true);
        #[cfg(any(target_os = "linux", target_os = "android"))]
        let _ = SockRef::from(&*stream).set_tcp_notsent_lowat(MAX_UNSENT_BYTES);
        Stream::Tcp(stream)
    }

    /// Whose process has the other end. A simulation has only one user.
    ///
    /// # Errors
    /// `Unsupported` if this system does not tell. Other errors may pass.
    pub fn peer_user(&self) -> io::Result<PeerUser> {
        match self {
            Stream::Tcp(stream) => peer_user::of(stream),
            Stream::Simulated(_) => Ok(PeerUser::Trusted),
        }
    }

    /// Reads without consuming the bytes.
    pub async fn peek(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Tcp(stream) => stream.peek(bytes).await,
            Stream::Simulated(stream) => poll_fn(|cx| stream.poll_peek(cx, bytes)).await,
        }
    }
}

macro_rules! on_either {
    ($stream:ident.$method:ident($($argument:expr),*)) => {
        match $stream.get_mut() {
            Stream::Tcp(stream) => Pin::new(&mut **stream).$method($($argument),*),
            Stream::Simulated(stream) => Pin::new(stream).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        on_either!(self.poll_read(cx, buf))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        on_either!(self.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        on_either!(self.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Stream::Tcp(stream) => stream.is_write_vectored(),
            Stream::Simulated(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_either!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        on_either!(self.poll_shutdown(cx))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stop_frees_the_address_before_close() {
        let first = listen("127.0.0.1:0").await.unwrap();
        let address = first.local_addr().unwrap();
        assert_eq!(listen_at(address).err().map(|e| e.kind()), Some(io::ErrorKind::AddrInUse));
        first.stop();
        listen_at(address).unwrap();
    }
}
