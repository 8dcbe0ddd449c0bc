//! The listener on the socket in the data directory.
//!
//! Programs that copy a directory (`shutil.copytree`, `fs.cp`) fail on a socket, and a killed
//! process leaves its socket behind. So on systems with a [`WakeSocket`], the socket file exists
//! only briefly after a client asks for it. Established connections outlive the file.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::local_socket::{Listener, Stream, WakeSocket, remove_stale};
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::fork::CloseOnFork;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_cluster::ClusterCore;
use quorumlite_cluster::config::Config;
use tokio::task::JoinSet;

use super::{SOCKET, server};
use crate::node::Node;

/// How long the socket stays after the last wake-up.
const LINGER: Duration = Duration::from_secs(1);
/// Clients count towards the application's file descriptor limit.
pub(super) const MAX_CLIENTS: usize = 100;
/// Limits the rate of wake-ups, which any user can send.
const WAKE_UP_PAUSE: Duration = Duration::from_millis(1);
/// The delay after a transient failure, such as running out of file descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Attempts to bind the wake-up socket. A child of the previous process may hold it until `exec`.
const BIND_ATTEMPTS: u32 = 20;

/// Accepts clients, if enabled, until `core` shuts down. They use `node`, which does not keep the
/// node open. Failures are only logged.
pub(crate) fn open(core: &ClusterCore, config: &Config, node: Node) {
    let dir = config.dir().to_owned();
    if MemoryFolder::is_memory_path(&dir) {
        return;
    }
    if let Err(error) = remove_stale(&dir, SOCKET) {
        tracing::warn!(%error, "cannot remove a stale socket from the data directory");
    }
    // The command line tool does not run on mobile systems.
    if !config.socket || cfg!(any(target_os = "android", target_os = "ios")) {
        return;
    }
    let stop_clients = core.stop_clients.clone();
    let mut acceptor = Acceptor { node, dir, listener: None, clients: JoinSet::new() };
    // Bind before spawning, so that a client can attach as soon as the node is open.
    let wake_socket = WakeSocket::bind(&acceptor.dir);
    if wake_socket.as_ref().is_err_and(|e| e.kind() != io::ErrorKind::AddrInUse) {
        acceptor.listen();
    }
    env::spawn_tracked(&core.client_tasks, async move {
        stop_clients.run_until_cancelled(acceptor.accept_loop(wake_socket)).await;
        acceptor.listener = None;
        acceptor.clients.shutdown().await;
        // Closing can fail only if writes are queued.
        let _ = acceptor.node.close().await;
    });
}

struct Acceptor {
    node: Node,
    dir: PathBuf,
    listener: Option<Listener>,
    clients: JoinSet<()>,
}

impl Acceptor {
    async fn accept_loop(&mut self, mut wake_socket: io::Result<WakeSocket>) {
        for _ in 0..BIND_ATTEMPTS {
            if wake_socket.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse) {
                env::sleep(RETRY_DELAY).await;
                wake_socket = WakeSocket::bind(&self.dir);
            }
        }
        let mut wake_socket = wake_socket.ok();
        if wake_socket.is_none() {
            self.listen();
        }
        let (mut until, mut has_tried) = (env::now(), false);
        loop {
            tokio::select! {
                Some(woken) = async { Some(wake_socket.as_ref()?.woken().await) } => {
                    if woken.is_err() {
                        wake_socket = None;
                    }
                    if self.listener.is_some() || !has_tried {
                        until = env::now() + LINGER;
                    }
                    // If binding fails, retry once per `LINGER`, not on every wake-up.
                    if !std::mem::replace(&mut has_tried, true) {
                        self.listen();
                    }
                    env::sleep(WAKE_UP_PAUSE).await;
                }
                Some(accepted) = async { Some(self.listener.as_ref()?.accept().await) } => match accepted {
                    Ok(stream) => self.admit(stream),
                    Err(_) => env::sleep(RETRY_DELAY).await,
                },
                () = env::sleep_until(until), if has_tried && wake_socket.is_some() => {
                    (self.listener, has_tried) = (None, false);
                }
                Some(_) = self.clients.join_next() => {}
                else => return,
            }
        }
    }

    fn listen(&mut self) {
        // If the directory was moved, its path may now belong to another node.
        if self.listener.is_some()
            || !self
                .node
                .backend
                .unported()
                .core()
                .is_ok_and(|core| core.replica.identity.is_in_place())
        {
            return;
        }
        match Listener::bind(&self.dir, SOCKET) {
            Ok(listener) => self.listener = Some(listener),
            Err(error) => tracing::warn!(
                %error,
                dir = %self.dir.display(),
                "cannot create a socket in the data directory: the command line tool cannot attach"
            ),
        }
    }

    fn admit(&mut self, mut stream: CloseOnFork<Stream>) {
        #[cfg(unix)]
        let me = rustix::process::geteuid().as_raw();
        // Root can read the files anyway. Windows itself lets no other user open the pipe.
        #[cfg(unix)]
        if !stream.peer_cred().is_ok_and(|peer| [me, 0].contains(&peer.uid())) {
            let message = format!("only the user of the node's process ({me}) may attach to it");
            return server::refuse(stream, &Error::config("CONFIG_PERMISSION", message));
        }
        if self.clients.len() >= MAX_CLIENTS {
            let message =
                format!("{MAX_CLIENTS} clients are already attached to the node: close some");
            return server::refuse(stream, &Error::new(ErrorKind::Busy, "BUSY_ATTACHED", message));
        }
        let node = self.node.clone();
        env::spawn_in(&mut self.clients, async move { server::serve(node, &mut *stream).await });
    }
}
