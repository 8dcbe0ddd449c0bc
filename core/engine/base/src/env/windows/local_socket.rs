//! Local sockets on Windows: named pipes whose names derive from the directory.
//!
//! Any user can create a pipe of any name, so both ends check that the current user owns it.

use std::convert::Infallible;
use std::io;
use std::path::Path;

use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeServer, ServerOptions};
use tokio::sync::Mutex;
use windows_sys::Win32::Foundation::ERROR_PIPE_BUSY;

pub use super::local_stream::Stream;
use crate::host::folder::FileId;
use crate::host::system::is_one_of;
use crate::host::user::{Access, check_owner};

/// A local pipe that only the current user can open.
pub struct Listener {
    address: String,
    /// The pipe instance for the next client.
    next: Mutex<NamedPipeServer>,
}

impl Listener {
    /// Listens at `name` of `dir`.
    pub fn bind(dir: &Path, name: &'static str) -> io::Result<Listener> {
        let address = address(dir, name)?;
        Ok(Listener { next: Mutex::new(create(&address)?), address })
    }

    /// The next connection.
    pub async fn accept(&self) -> io::Result<Stream> {
        let mut next = self.next.lock().await;
        let connected = next.connect().await;
        // Replace the instance even after a failure, which leaves it unusable.
        let stream = std::mem::replace(&mut *next, create(&self.address)?);
        connected.map(|()| Stream::Server(stream))
    }
}

fn create(address: &str) -> io::Result<NamedPipeServer> {
    let access = Access::owner_only()?;
    let mut attributes = access.attributes();
    // SAFETY: the attributes are valid during the call.
    let pipe = unsafe {
        ServerOptions::new()
            .reject_remote_clients(true)
            .create_with_security_attributes_raw(address, (&raw mut attributes).cast())
    }?;
    // If the name existed, this is a new instance of that pipe, which another user may own.
    check_owner(&pipe).map(|()| pipe)
}

/// The pipe's name: the same for every path to `dir`, and different for a copy.
fn address(dir: &Path, name: &str) -> io::Result<String> {
    let (volume, number) = FileId::of_target(dir)?.numbers();
    Ok(format!(r"\\.\pipe\{name}-{volume:x}-{number:x}"))
}

/// Does nothing: a pipe disappears when its process exits.
pub fn remove_stale(_: &Path, _: &str) -> io::Result<()> {
    Ok(())
}

/// Connects to the pipe `name` of `dir`. Fails with `WouldBlock` if the pipe is busy.
pub fn connect(dir: &Path, name: &str) -> io::Result<Stream> {
    match ClientOptions::new().open(address(dir, name)?) {
        Ok(pipe) => check_owner(&pipe).map(|()| Stream::Client(pipe)),
        Err(e) if is_one_of(&e, &[ERROR_PIPE_BUSY]) => Err(io::ErrorKind::WouldBlock.into()),
        Err(e) => Err(e),
    }
}

/// A connection whose reads and writes block.
pub type SyncStream = std::fs::File;
/// A pipe has no timeout.
pub const BLOCKING_TIME: std::time::Duration = std::time::Duration::MAX;

/// As [`connect`], for a thread that has no runtime.
pub fn connect_blocking(dir: &Path, name: &str) -> io::Result<SyncStream> {
    match SyncStream::options().read(true).write(true).open(address(dir, name)?) {
        Ok(pipe) => check_owner(&pipe).map(|()| pipe),
        Err(e) if is_one_of(&e, &[ERROR_PIPE_BUSY]) => Err(io::ErrorKind::WouldBlock.into()),
        Err(e) => Err(e),
    }
}

/// Not needed on Windows, where the pipe is not a file that could break a copy of the directory.
pub struct WakeSocket(Infallible);

impl WakeSocket {
    pub fn bind(_: &Path, _: &str) -> io::Result<WakeSocket> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub async fn woken(&self) -> io::Result<()> {
        match self.0 {}
    }

    pub fn wake(_: &Path, _: &str) -> bool {
        false
    }
}
