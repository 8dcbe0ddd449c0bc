//! [`UnlinkedSocket`]: a socket whose file has been removed, so that its directory can be copied.
//!
//! The listener keeps a descriptor of the file, and clients connect to that through `/proc`
//! (<https://man7.org/linux/man-pages/man5/proc_pid_fd.5.html>). This works from any network
//! namespace, and the file's permissions still apply. An ordinary **address file** names the
//! descriptor. The listener locks it, so a copy of it, or one that a killed process has left, leads
//! nowhere.
//!
//! A client in another user or PID namespace cannot use that descriptor. It opens the address file
//! for writing instead, which asks the listener for a socket with a name.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, inotify};
use tokio::net::unix::pipe::Receiver;

use crate::host::folder::{FileId, Folder};
use crate::host::fork::{CloseOnFork, ForkGuard};

const MAX_ADDRESS_BYTES: u64 = 128;

pub(super) struct UnlinkedSocket {
    _address_file: CloseOnFork<File>,
    _socket_file: CloseOnFork<File>,
    requests: CloseOnFork<Receiver>,
}

impl UnlinkedSocket {
    /// Removes the file of the listening socket `name` in `dir`, and writes its address file.
    ///
    /// # Errors
    /// The system lacks `/proc` or inotify, or the directory cannot be written.
    pub(super) fn new(dir: &Path, name: &str) -> io::Result<UnlinkedSocket> {
        let folder = Folder::open(dir)?;
        let socket_file = open(&dir.join(name), OFlags::PATH | OFlags::NOFOLLOW)?;
        folder.remove(name)?;

        let address_name = address_name(name);
        // A client may have a lock on the old file. None locks the new one while that is empty.
        _ = folder.remove(&address_name);
        let mut address_file = folder.create_file(&address_name)?;
        address_file.try_lock()?;
        let requests = watch_writers(&dir.join(address_name))?;
        // This is not our own ID if `/proc` belongs to another PID namespace.
        let process = fs::read_link("/proc/self")?;
        let path = format!("/proc/{}/fd/{}", process.display(), socket_file.as_raw_fd());
        address_file.write_all(format!("{path} {}", identify(&socket_file)?).as_bytes())?;
        Ok(UnlinkedSocket { _address_file: address_file, _socket_file: socket_file, requests })
    }

    /// Waits until a client has called [`request_name`].
    pub(super) async fn name_requested(&self) -> io::Result<()> {
        loop {
            self.requests.readable().await?;
            match self.requests.try_read(&mut [0; 1024]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read.map(drop),
            }
        }
    }
}

/// Returns a path of the unlinked socket `name` of `dir`, which is valid while the file is open.
/// `None` if there is no such socket, or this process cannot reach it.
pub(super) fn find(dir: &Path, name: &str) -> Option<(PathBuf, CloseOnFork<File>)> {
    let address = read_address(dir, name)?;
    let (path, identity) = address.split_once(' ')?;
    let file = open(path.as_ref(), OFlags::PATH).ok()?;
    // In another PID namespace, the path may lead to any file.
    if identify(&file).ok()? != identity {
        return None;
    }
    Some((format!("/proc/self/fd/{}", file.as_raw_fd()).into(), file))
}

/// Asks the listener to create the socket `name` in `dir`. Returns whether there is a listener.
pub(super) fn request_name(dir: &Path, name: &str) -> bool {
    read_address(dir, name).is_some() && open_address(dir, name, OFlags::WRONLY).is_ok()
}

/// Returns `None` unless a listener has the file locked.
fn read_address(dir: &Path, name: &str) -> Option<String> {
    let file = open_address(dir, name, OFlags::RDONLY).ok()?;
    let address = io::read_to_string((&*file).take(MAX_ADDRESS_BYTES)).ok()?;
    let is_locked = || matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    (!address.is_empty() && is_locked()).then_some(address)
}

fn open_address(dir: &Path, name: &str, access: OFlags) -> io::Result<CloseOnFork<File>> {
    open(&dir.join(address_name(name)), access | OFlags::NOFOLLOW | OFlags::NONBLOCK)
}

fn address_name(name: &str) -> String {
    format!("{name}-address")
}

fn identify(file: &File) -> io::Result<String> {
    let (device, inode) = FileId::of(file)?.numbers();
    Ok(format!("{device}:{inode}"))
}

fn open(path: &Path, flags: OFlags) -> io::Result<CloseOnFork<File>> {
    let _no_fork = ForkGuard::new();
    CloseOnFork::new(rustix::fs::open(path, flags | OFlags::CLOEXEC, Mode::empty())?.into())
}

fn watch_writers(path: &Path) -> io::Result<CloseOnFork<Receiver>> {
    let _no_fork = ForkGuard::new();
    let events = inotify::init(inotify::CreateFlags::CLOEXEC | inotify::CreateFlags::NONBLOCK)?;
    inotify::add_watch(&events, path, inotify::WatchFlags::CLOSE_WRITE)?;
    // The events are read like the bytes of a pipe.
    let register = Receiver::from_owned_fd_unchecked;
    CloseOnFork::moved(register(events)?, Receiver::into_nonblocking_fd, register)
}
