//! [`Acceptor`]: serves a socket in a data directory.
//!
//! Programs that copy a directory (`shutil.copytree`, `fs.cp`) fail on a socket, and a killed
//! process leaves its socket behind. So on systems with a [`WakeSocket`], the socket file exists
//! only briefly after a client asks for it. Established connections outlive the file.
//! With an [`UnlinkedSocket`], most clients need not ask.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::local_socket::{Listener, Stream, WakeSocket, connect_blocking, remove_stale};
use super::unlinked_socket::UnlinkedSocket;
use crate::env;
use crate::host::folder::FileId;

/// How long the socket stays after the last wake-up.
const LINGER: Duration = Duration::from_secs(1);
/// Limits the rate of wake-ups, which any user can send.
const WAKE_UP_PAUSE: Duration = Duration::from_millis(1);
/// The delay after a transient failure, such as running out of file descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Attempts to bind the wake-up socket. A child of the previous process may hold it until `exec`.
const BIND_ATTEMPTS: u32 = 20;

/// How often a client looks for the socket after it has sent a wake-up.
pub const CONNECT_ATTEMPTS: u32 = 25;
/// The pause between those attempts.
pub const CONNECT_PAUSE: Duration = Duration::from_millis(1);

/// Failures are only logged, since a node works without other processes.
pub struct Acceptor {
    dir: PathBuf,
    id: Option<FileId>,
    name: &'static str,
    wake_socket: io::Result<WakeSocket>,
    listener: Option<Listener>,
    unlinked: Option<UnlinkedListener>,
}

struct UnlinkedListener {
    socket: UnlinkedSocket,
    listener: Listener,
}

impl UnlinkedListener {
    /// Returns `None` if the system does not support it.
    fn bind(dir: &Path, name: &'static str) -> Option<UnlinkedListener> {
        if !cfg!(target_os = "linux") {
            return None;
        }
        let listener = Listener::bind(dir, name).ok()?;
        let socket = UnlinkedSocket::new(dir, name).ok()?;
        // An emulation of Linux may not be able to connect to a removed file.
        connect_blocking(dir, name).ok()?;
        Some(UnlinkedListener { socket, listener })
    }
}

impl Acceptor {
    /// Clients can connect to `name` in `dir` from now on. If the socket `is_permanent`, so can
    /// those in another network namespace, which cannot send a wake-up.
    pub fn bind(dir: &Path, name: &'static str, is_permanent: bool) -> Acceptor {
        _ = remove_stale(dir, name);
        let unlinked = if is_permanent { UnlinkedListener::bind(dir, name) } else { None };
        let wake_socket = if is_permanent && unlinked.is_none() {
            Err(io::ErrorKind::Unsupported.into())
        } else {
            WakeSocket::bind(dir, name)
        };
        let id = FileId::of_target(dir).ok();
        let dir = dir.to_owned();
        let mut acceptor = Acceptor { dir, id, name, wake_socket, listener: None, unlinked };
        if acceptor.wake_socket.is_err() {
            acceptor.listen();
        }
        acceptor
    }

    /// Passes each connection to `serve`. Returns only if there is no socket.
    pub async fn run(mut self, mut serve: impl FnMut(Stream)) {
        let is_taken =
            self.wake_socket.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse);
        let mut bind_attempts = if is_taken { BIND_ATTEMPTS } else { 0 };
        let mut until = env::now();
        let mut paused_until = env::now();
        let mut has_tried = is_taken;
        loop {
            // The socket closes only when no connection or wake-up is waiting.
            tokio::select! {
                biased;
                Some(accepted) = self.next_connection() => match accepted {
                    Ok(stream) => serve(stream),
                    Err(_) => env::sleep(RETRY_DELAY).await,
                },
                Some(woken) = self.next_wake_up(paused_until) => {
                    if let Err(error) = woken {
                        self.wake_socket = Err(error);
                    }
                    if self.listener.is_some() || !has_tried {
                        until = env::now() + LINGER;
                    }
                    // If binding fails, retry once per `LINGER`, not on every wake-up.
                    if !std::mem::replace(&mut has_tried, true) {
                        may_block(|| self.listen());
                    }
                    paused_until = env::now() + WAKE_UP_PAUSE;
                }
                () = env::sleep_until(until), if has_tried && self.wake_socket.is_ok() => {
                    has_tried = false;
                    may_block(|| self.listener = None);
                }
                () = env::sleep(RETRY_DELAY), if bind_attempts > 0 && self.wake_socket.is_err() => {
                    bind_attempts -= 1;
                    self.wake_socket = WakeSocket::bind(&self.dir, self.name);
                }
                else => return,
            }
        }
    }

    /// Returns `None` at once if nothing listens.
    async fn next_connection(&self) -> Option<io::Result<Stream>> {
        let on_file = async { Some(self.listener.as_ref()?.accept().await) };
        let on_unlinked = async { Some(self.unlinked.as_ref()?.listener.accept().await) };
        tokio::select! {
            biased;
            Some(accepted) = on_file => Some(accepted),
            Some(accepted) = on_unlinked => Some(accepted),
            else => None,
        }
    }

    /// Returns `None` at once if the socket file stays without wake-ups.
    async fn next_wake_up(&self, not_before: Instant) -> Option<io::Result<()>> {
        let socket = self.wake_socket.as_ref().ok()?;
        if env::now() < not_before {
            env::sleep_until(not_before).await;
        }
        let name_requested = async { Some(self.unlinked.as_ref()?.socket.name_requested().await) };
        tokio::select! {
            biased;
            woken = socket.woken() => Some(woken),
            Some(woken) = name_requested => Some(woken),
        }
    }

    fn listen(&mut self) {
        // If the directory was moved, its path may now belong to another node.
        if self.listener.is_some() || FileId::of_target(&self.dir).ok() != self.id {
            return;
        }
        match Listener::bind(&self.dir, self.name) {
            Ok(listener) => self.listener = Some(listener),
            Err(error) => tracing::warn!(
                %error,
                dir = %self.dir.display(),
                "cannot create a socket in the data directory: other processes cannot connect"
            ),
        }
    }
}

/// Changes the data directory without stopping the node's other tasks if the disk hangs.
fn may_block(change: impl FnOnce()) {
    if env::Spawner::current().is_single_threaded() {
        change()
    } else {
        tokio::task::block_in_place(change)
    }
}
