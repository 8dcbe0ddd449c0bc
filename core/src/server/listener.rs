//! The listener on the socket in the data directory.
//!
//! Programs that copy a directory (`shutil.copytree`, `fs.cp`) fail on a socket, and a killed
//! process leaves its socket behind. So on systems with a [`WakeSocket`], the socket file exists
//! only briefly after a client asks for it. Established connections outlive the file.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::local_socket::{Listener, WakeSocket, remove_stale};
use quorumlite_base::error::ErrorKind;
use quorumlite_base::host::temporary_folder::TemporaryFolder;
use quorumlite_cluster::ClusterCore;
use quorumlite_cluster::config::Config;

use super::connection::Server;
use crate::local::LocalNode;
use crate::protocol::{Owner, SOCKET};

/// How long the socket stays after the last wake-up.
const LINGER: Duration = Duration::from_secs(1);
/// Limits the rate of wake-ups, which any user can send.
const WAKE_UP_PAUSE: Duration = Duration::from_millis(1);
/// The delay after a transient failure, such as running out of file descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Attempts to bind the wake-up socket. A child of the previous process may hold it until `exec`.
const BIND_ATTEMPTS: u32 = 20;

/// Serves clients, if enabled, until `core` shuts down. Their handles derive from `node`, which must
/// not keep the node open. Failures are only logged.
pub(crate) fn start(core: &ClusterCore, config: &Config, node: LocalNode, owner: Owner) {
    let dir = config.dir().to_owned();
    if TemporaryFolder::contains(&dir) {
        return;
    }
    if let Err(error) = remove_stale(&dir, SOCKET) {
        tracing::warn!(%error, "cannot remove a stale socket from the data directory");
    }
    if !config.socket || cfg!(any(target_os = "android", target_os = "ios")) {
        return;
    }
    let server = Server::new(node, owner, core.stop_servers.clone());
    let mut acceptor = Acceptor { server: server.clone(), dir, listener: None };
    // Bind before spawning, so that a client can connect as soon as the node is open.
    let wake_socket = WakeSocket::bind(&acceptor.dir);
    if wake_socket.is_err() {
        acceptor.listen();
    }
    let consensus = core.consensus.clone();
    // Clients read the files without asking.
    let report_failure = async move {
        if consensus.stopped().await.kind() != ErrorKind::Closed {
            consensus.store().memory().set_failed();
        }
    };
    env::spawn_tracked(&core.server_tasks, async move {
        let handover = &server.handover;
        let serve = async { tokio::join!(acceptor.run(wake_socket), report_failure) };
        handover.draining.run_until_cancelled(serve).await;
        // The acceptor returns early if it has no socket.
        handover.draining.cancelled().await;
        handover.run().await;
        // Closing can fail only if writes are queued.
        let _ = server.node.close().await;
    });
}

struct Acceptor {
    server: Arc<Server>,
    dir: PathBuf,
    listener: Option<Listener>,
}

impl Acceptor {
    async fn run(mut self, wake_socket: io::Result<WakeSocket>) {
        let is_taken = wake_socket.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse);
        let mut bind_attempts = if is_taken { BIND_ATTEMPTS } else { 0 };
        let mut wake_socket = wake_socket.ok();
        let (mut until, mut paused_until, mut has_tried) = (env::now(), env::now(), is_taken);
        loop {
            // The socket closes only when no connection or wake-up is waiting.
            tokio::select! {
                biased;
                Some(accepted) = async { Some(self.listener.as_ref()?.accept().await) } => match accepted {
                    Ok(stream) => self.server.accept(stream),
                    Err(_) => env::sleep(RETRY_DELAY).await,
                },
                Some(woken) = next_wake_up(wake_socket.as_ref(), paused_until) => {
                    if woken.is_err() {
                        wake_socket = None;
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
                () = env::sleep_until(until), if has_tried && wake_socket.is_some() => {
                    has_tried = false;
                    may_block(|| self.listener = None);
                }
                () = env::sleep(RETRY_DELAY), if bind_attempts > 0 && wake_socket.is_none() => {
                    bind_attempts -= 1;
                    wake_socket = WakeSocket::bind(&self.dir).ok();
                }
                else => return,
            }
        }
    }

    fn listen(&mut self) {
        // If the directory was moved, its path may now belong to another node.
        if self.listener.is_some()
            || !self.server.node.core().is_ok_and(|core| core.replica.identity.is_in_place())
        {
            return;
        }
        match Listener::bind(&self.dir, SOCKET) {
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
    match env::Spawner::current().is_single_threaded() {
        true => change(),
        false => tokio::task::block_in_place(change),
    }
}

async fn next_wake_up(socket: Option<&WakeSocket>, not_before: Instant) -> Option<io::Result<()>> {
    let socket = socket?;
    if env::now() < not_before {
        env::sleep_until(not_before).await;
    }
    Some(socket.woken().await)
}
