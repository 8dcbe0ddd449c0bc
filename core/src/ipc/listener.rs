//! The listener on the socket in the data directory.
//!
//! Programs that copy a directory (`shutil.copytree`, `fs.cp`) fail on a socket, and a killed
//! process leaves its socket behind. So on systems with a [`WakeSocket`], the socket file exists only
//! briefly after a client asks for it. Established connections outlive the file.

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
/// The descriptors are the application's.
pub(super) const MAX_CLIENTS: usize = 100;
/// After a wake-up, which everybody can make as often as he likes.
const WAKE_UP_PAUSE: Duration = Duration::from_millis(1);
/// After a failure that may pass, such as the want of a descriptor.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a wake-up socket is asked for that somebody else has: a child of the process before may, until it runs its program.
const ATTEMPTS: u32 = 20;

/// Lets tools in until `core` shuts down, unless that is not wanted. They use `node`, which does not
/// keep the node open. Nothing of this is worth to fail for.
pub(crate) fn open(core: &ClusterCore, config: &Config, node: Node) {
    let dir = config.dir().to_owned();
    if MemoryFolder::holds(&dir) {
        return;
    }
    if let Err(error) = remove_stale(&dir, SOCKET) {
        tracing::warn!(%error, "the socket of an earlier process is left in the data directory");
    }
    // No tool could run beside an app.
    if !config.socket || cfg!(any(target_os = "android", target_os = "ios")) {
        return;
    }
    let stop_clients = core.stop_clients.clone();
    let mut acceptor = Acceptor { node, dir, listener: None, clients: JoinSet::new() };
    // Here, so that who sees the node open can attach.
    let wake_socket = WakeSocket::bind(&acceptor.dir);
    if wake_socket.as_ref().is_err_and(|e| e.kind() != io::ErrorKind::AddrInUse) {
        acceptor.listen();
    }
    env::spawn_tracked(&core.client_tasks, async move {
        stop_clients.run_until_cancelled(acceptor.keep(wake_socket)).await;
        acceptor.listener = None;
        acceptor.clients.shutdown().await;
        // Only enqueued writes make it fail.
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
    async fn keep(&mut self, mut wake_socket: io::Result<WakeSocket>) {
        for _ in 0..ATTEMPTS {
            if wake_socket.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse) {
                env::sleep(PAUSE).await;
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
                    // Once in a while where it fails, and not for each wake-up.
                    if !std::mem::replace(&mut has_tried, true) {
                        self.listen();
                    }
                    env::sleep(WAKE_UP_PAUSE).await;
                }
                Some(come) = async { Some(self.listener.as_ref()?.accept().await) } => match come {
                    Ok(stream) => self.admit(stream),
                    Err(_) => env::sleep(PAUSE).await,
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
        // What has the directory's path now may be another node's.
        if self.listener.is_some()
            || !self.node.local.core().is_ok_and(|core| core.replica.identity.is_in_place())
        {
            return;
        }
        match Listener::bind(&self.dir, SOCKET) {
            Ok(listener) => self.listener = Some(listener),
            Err(error) => tracing::warn!(
                %error,
                dir = %self.dir.display(),
                "no socket can be made in the data directory: the command line tool cannot attach"
            ),
        }
    }

    fn admit(&mut self, mut stream: CloseOnFork<Stream>) {
        #[cfg(unix)]
        let me = rustix::process::geteuid().as_raw();
        // Who is root can read the files anyway. Windows itself lets no other user open the pipe.
        #[cfg(unix)]
        if !stream.peer_cred().is_ok_and(|peer| [me, 0].contains(&peer.uid())) {
            let message = format!("only the user of the node's process ({me}) may attach to it");
            return server::refuse(stream, &Error::config("CONFIG_PERMISSION", message));
        }
        if self.clients.len() >= MAX_CLIENTS {
            let message =
                format!("{MAX_CLIENTS} tools are attached to the node already: end some of them");
            return server::refuse(stream, &Error::new(ErrorKind::Busy, "BUSY_ATTACHED", message));
        }
        let node = self.node.clone();
        env::spawn_in(&mut self.clients, async move { server::serve(node, &mut *stream).await });
    }
}
