//! Unix domain sockets: a [`Listener`] in a directory, and a [`WakeSocket`] with an abstract
//! address.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::task::ready;

use rustix::fs::Mode;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{UnixDatagram, UnixListener, UnixStream};

pub use super::local_stream::{BLOCKING_TIME, Stream, SyncStream};
use super::unlinked_socket;
use crate::host::folder::Folder;
use crate::host::fork::{CloseOnFork, ForkGuard};
use crate::host::{owner, private};

/// The longest socket path that all platforms accept.
const MAX_PATH_BYTES: usize = 100;

/// A socket file that only its owner can use. Dropping the listener removes the file.
pub struct Listener {
    socket: CloseOnFork<UnixListener>,
    folder: Folder,
    name: &'static str,
    process: u32,
}

impl Listener {
    /// Listens at `name` in `dir`, replacing any socket of that name.
    pub fn bind(dir: &Path, name: &'static str) -> io::Result<Listener> {
        let folder = Folder::open(dir)?;
        remove_stale(dir, name)?;
        let short = SocketPath::to(&folder, name)?;
        let _no_fork = ForkGuard::new();
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.set_nonblocking(true)?;
        // Linux applies this mode to the file. Other systems get it below, before `listen`.
        let _ = rustix::fs::fchmod(&socket, Mode::RUSR | Mode::WUSR);
        socket.bind(&SockAddr::unix(&short.path)?)?;
        let listening = restrict(&short.path)
            .and_then(|()| owner::give_socket(folder.handle(), name))
            .and_then(|()| socket.listen(128))
            .and_then(|()| UnixListener::from_std(socket.into()))
            .and_then(|socket| {
                CloseOnFork::moved(socket, UnixListener::into_std, UnixListener::from_std)
            });
        let socket = listening.inspect_err(|_| _ = folder.remove(name))?;
        Ok(Listener { socket, folder, name, process: std::process::id() })
    }

    /// Accepts a connection, which forked children do not inherit.
    pub async fn accept(&self) -> io::Result<Stream> {
        std::future::poll_fn(|cx| {
            let _no_fork = ForkGuard::new();
            let (stream, _) = ready!(self.socket.poll_accept(cx))?;
            Stream::new(stream).into()
        })
        .await
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if self.process == std::process::id() {
            // The file may already have been removed.
            let _ = self.folder.remove(self.name);
        }
    }
}

/// Makes a socket's file owner-only, unless it is already, because this follows a symbolic link.
fn restrict(path: &Path) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    if !found.file_type().is_socket() || found.mode() & 0o777 == 0o600 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(0o600))
}

/// Removes `name` from `dir` if it is a socket. Other file types are left alone.
pub fn remove_stale(dir: &Path, name: &str) -> io::Result<()> {
    let path = dir.join(name);
    match fs::symlink_metadata(&path) {
        Ok(found) if found.file_type().is_socket() => fs::remove_file(path),
        _ => Ok(()),
    }
}

/// Connects to the socket `name` in `dir`, and fails if its backlog is full. Needs a runtime.
pub fn connect(dir: &Path, name: &str) -> io::Result<Stream> {
    connect_as(dir, name, |socket| Stream::new(UnixStream::from_std(socket.into())?))
}

/// As [`connect`], for a thread that has no runtime.
pub fn connect_blocking(dir: &Path, name: &str) -> io::Result<SyncStream> {
    connect_as(dir, name, SyncStream::new)
}

fn connect_as<T>(dir: &Path, name: &str, wrap: fn(Socket) -> io::Result<T>) -> io::Result<T> {
    if let Some((path, _file)) = unlinked_socket::find(dir, name) {
        return connect_to(&path, wrap);
    }
    let folder = Folder::open(dir)?;
    connect_to(&SocketPath::to(&folder, name)?.path, wrap)
}

fn connect_to<T>(path: &Path, wrap: fn(Socket) -> io::Result<T>) -> io::Result<T> {
    let _no_fork = ForkGuard::new();
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::unix(path)?)?;
    wrap(socket)
}

/// A path to a file in a directory that is short enough for a socket address. Valid while this
/// value and the directory's [`Folder`] are alive.
struct SocketPath {
    path: PathBuf,
    /// The temporary directory that holds the symbolic link, if one was needed.
    temp_dir: Option<PathBuf>,
}

impl SocketPath {
    fn to(folder: &Folder, name: &str) -> io::Result<SocketPath> {
        let path = folder.path().join(name);
        if path.as_os_str().len() <= MAX_PATH_BYTES {
            return Ok(SocketPath { path, temp_dir: None });
        }
        let descriptor = PathBuf::from(format!("/proc/self/fd/{}", folder.handle().as_raw_fd()));
        if descriptor.is_dir() {
            return Ok(SocketPath { path: descriptor.join(name), temp_dir: None });
        }
        SocketPath::by_link(folder, name)
    }

    fn by_link(folder: &Folder, name: &str) -> io::Result<SocketPath> {
        let random = getrandom::u64().map_err(|e| io::Error::other(e.to_string()))?;
        // Avoid TMPDIR, which is a long path on macOS.
        let temp_dir = PathBuf::from(format!("/tmp/quorumlite-{random:016x}"));
        private::create_dir(&temp_dir)?;
        let link = temp_dir.join("dir");
        let short = SocketPath { path: link.join(name), temp_dir: Some(temp_dir) };
        symlink(folder.path(), link).map(|()| short)
    }
}

impl Drop for SocketPath {
    fn drop(&mut self) {
        if let Some(temp_dir) = &self.temp_dir {
            let _ = fs::remove_file(temp_dir.join("dir"));
            let _ = fs::remove_dir(temp_dir);
        }
    }
}

/// Lets other processes wake the one that has a directory open. Unauthenticated, and carries no
/// data.
///
/// It uses a Linux abstract address (<https://man7.org/linux/man-pages/man7/unix.7.html>), which is
/// released however the process exits.
pub struct WakeSocket(CloseOnFork<UnixDatagram>);

impl WakeSocket {
    /// # Errors
    /// `Unsupported` on other systems; `AddrInUse` if the address for `name` in `dir` is already
    /// bound.
    pub fn bind(dir: &Path, name: &str) -> io::Result<WakeSocket> {
        let address = WakeSocket::address(dir, name)?;
        let _no_fork = ForkGuard::new();
        let socket = Socket::new(Domain::UNIX, Type::DGRAM, None)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address)?;
        let socket = UnixDatagram::from_std(socket.into())?;
        CloseOnFork::moved(socket, UnixDatagram::into_std, UnixDatagram::from_std).map(WakeSocket)
    }

    /// Waits for a wake-up.
    pub async fn woken(&self) -> io::Result<()> {
        self.0.recv(&mut [0]).await.map(drop)
    }

    /// Asks for the socket `name` in `dir`, unless it can be reached without a file. Returns
    /// whether a listener is known to exist.
    pub fn wake(dir: &Path, name: &str) -> bool {
        if unlinked_socket::find(dir, name).is_some() || unlinked_socket::request_name(dir, name) {
            return true;
        }
        let woken = WakeSocket::address(dir, name).and_then(|address| {
            let socket = Socket::new(Domain::UNIX, Type::DGRAM, None)?;
            socket.set_nonblocking(true)?;
            socket.send_to(&[0], &address)
        });
        woken.map_or_else(|e| e.kind() == io::ErrorKind::WouldBlock, |_| true)
    }

    fn address(dir: &Path, name: &str) -> io::Result<SockAddr> {
        if !cfg!(target_os = "linux") {
            return Err(io::ErrorKind::Unsupported.into());
        }
        // The inode is the same for every path to the directory, and differs for a copy.
        let found = fs::metadata(dir)?;
        SockAddr::unix(format!("\0{name}/{}/{}", found.dev(), found.ino()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_long_path_works_without_procfs() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("long".repeat(40));
        fs::create_dir(&dir).unwrap();
        let listener = Listener::bind(&dir, "socket").unwrap();
        let short = SocketPath::by_link(&Folder::open(&dir).unwrap(), "socket").unwrap();
        let _connected = UnixStream::connect(&short.path).await.unwrap();
        listener.accept().await.unwrap();
        let temp_dir = short.temp_dir.clone().unwrap();
        drop((short, listener));
        assert!(!temp_dir.exists());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    }
}
