//! What Windows has in the place of a socket in a directory: a named pipe that is called after the directory.
//!
//! Anybody can make a pipe of any name. So both ends look at who owns it, and use none that is another user's.

use std::convert::Infallible;
use std::io;
use std::path::Path;

use tokio::net::windows::named_pipe::{
    ClientOptions, NamedPipeClient, NamedPipeServer, ServerOptions,
};
use tokio::sync::Mutex;
use windows_sys::Win32::Foundation::ERROR_PIPE_BUSY;

use crate::host::folder::FileId;
use crate::host::fork::Own;
use crate::host::system::is_one_of;
use crate::host::user::{Access, check_owner};

/// A connection that has come in.
pub type Stream = NamedPipeServer;

/// A pipe for the user of this process alone, on this machine.
pub struct Listener {
    address: String,
    /// That end which the next one connects to.
    next: Mutex<NamedPipeServer>,
}

impl Listener {
    /// Listens at `name` of `dir`.
    pub fn bind(dir: &Path, name: &'static str) -> io::Result<Listener> {
        let address = address(dir, name)?;
        Ok(Listener { next: Mutex::new(create(&address)?), address })
    }

    /// The next connection.
    pub async fn accept(&self) -> io::Result<Own<Stream>> {
        let mut next = self.next.lock().await;
        let connected = next.connect().await;
        // Also where that failed: such an end is of no more use.
        let stream = std::mem::replace(&mut *next, create(&self.address)?);
        connected.and_then(|()| Own::new(stream))
    }
}

fn create(address: &str) -> io::Result<NamedPipeServer> {
    let access = Access::of_user_alone()?;
    let mut attributes = access.attributes();
    // SAFETY: the attributes are valid during the call.
    let pipe = unsafe {
        ServerOptions::new()
            .reject_remote_clients(true)
            .create_with_security_attributes_raw(address, (&raw mut attributes).cast())
    }?;
    // Where there was a pipe of this name, this is one more end of that one.
    check_owner(&pipe).map(|()| pipe)
}

/// The same by whatever path, and not that of a copy.
fn address(dir: &Path, name: &str) -> io::Result<String> {
    let (volume, number) = FileId::behind(dir)?.numbers();
    Ok(format!(r"\\.\pipe\{name}-{volume:x}-{number:x}"))
}

/// A pipe goes with its process, however that ends.
pub fn remove_stale(_: &Path, _: &str) -> io::Result<()> {
    Ok(())
}

/// Connects to the pipe `name` of `dir`. `WouldBlock` while another one does.
pub async fn connect(dir: &Path, name: &str) -> io::Result<NamedPipeClient> {
    match ClientOptions::new().open(address(dir, name)?) {
        Ok(pipe) => check_owner(&pipe).map(|()| pipe),
        Err(e) if is_one_of(&e, &[ERROR_PIPE_BUSY]) => Err(io::ErrorKind::WouldBlock.into()),
        Err(e) => Err(e),
    }
}

/// There is none, and no need for it: a pipe is in the way of nobody who copies the directory.
pub struct Bell(Infallible);

impl Bell {
    pub fn of(_: &Path) -> io::Result<Bell> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub async fn rung(&self) -> io::Result<()> {
        match self.0 {}
    }

    pub fn ring(_: &Path) -> bool {
        false
    }
}
