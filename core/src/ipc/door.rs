//! The listener on the socket in the data directory.
//!
//! Programs that copy a directory (`shutil.copytree`, `fs.cp`) fail on a socket, and a killed
//! process leaves its socket behind. So on systems with a [`Bell`], the socket file exists only
//! briefly after a client asks for it. Established connections outlive the file.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::local_socket::{Bell, Listener, Stream, remove_stale};
use quorumlite_base::error::{Error, ErrorKind};
use quorumlite_base::host::fork::Own;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_cluster::ClusterCore;
use quorumlite_cluster::config::Config;
use tokio::task::JoinSet;

use super::{SOCKET, guest};
use crate::node::Node;

/// How long the socket stays after the last ring.
const LINGER: Duration = Duration::from_secs(1);
/// The descriptors are the application's.
pub(super) const GUESTS: usize = 100;
/// After a ring, which everybody can make as often as he likes.
const DEAF: Duration = Duration::from_millis(1);
/// After a failure that may pass, such as the want of a descriptor.
const PAUSE: Duration = Duration::from_millis(100);
/// How often a bell is asked for that somebody else has: a child of the process before may, until it runs its program.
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
    let dismissed = core.dismissed.clone();
    let mut door = Door { node, dir, listener: None, guests: JoinSet::new() };
    // Here, so that who sees the node open can attach.
    let bell = Bell::of(&door.dir);
    if bell.as_ref().is_err_and(|e| e.kind() != io::ErrorKind::AddrInUse) {
        door.listen();
    }
    env::spawn_tracked(&core.guests, async move {
        dismissed.run_until_cancelled(door.keep(bell)).await;
        door.listener = None;
        door.guests.shutdown().await;
        // Only enqueued writes make it fail.
        let _ = door.node.close().await;
    });
}

struct Door {
    node: Node,
    dir: PathBuf,
    listener: Option<Listener>,
    guests: JoinSet<()>,
}

impl Door {
    async fn keep(&mut self, mut bell: io::Result<Bell>) {
        for _ in 0..ATTEMPTS {
            if bell.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse) {
                env::sleep(PAUSE).await;
                bell = Bell::of(&self.dir);
            }
        }
        let mut bell = bell.ok();
        if bell.is_none() {
            self.listen();
        }
        let (mut until, mut has_tried) = (env::now(), false);
        loop {
            tokio::select! {
                Some(rung) = async { Some(bell.as_ref()?.rung().await) } => {
                    if rung.is_err() {
                        bell = None;
                    }
                    if self.listener.is_some() || !has_tried {
                        until = env::now() + LINGER;
                    }
                    // Once in a while where it fails, and not for each ring.
                    if !std::mem::replace(&mut has_tried, true) {
                        self.listen();
                    }
                    env::sleep(DEAF).await;
                }
                Some(come) = async { Some(self.listener.as_ref()?.accept().await) } => match come {
                    Ok(stream) => self.admit(stream),
                    Err(_) => env::sleep(PAUSE).await,
                },
                () = env::sleep_until(until), if has_tried && bell.is_some() => {
                    (self.listener, has_tried) = (None, false);
                }
                Some(_) = self.guests.join_next() => {}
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

    fn admit(&mut self, mut stream: Own<Stream>) {
        #[cfg(unix)]
        let me = rustix::process::geteuid().as_raw();
        // Who is root can read the files anyway. Windows itself lets no other user open the pipe.
        #[cfg(unix)]
        if !stream.peer_cred().is_ok_and(|peer| [me, 0].contains(&peer.uid())) {
            let message = format!("only the user of the node's process ({me}) may attach to it");
            return guest::refuse(stream, &Error::config("CONFIG_PERMISSION", message));
        }
        if self.guests.len() >= GUESTS {
            let message =
                format!("{GUESTS} tools are attached to the node already: end some of them");
            return guest::refuse(stream, &Error::new(ErrorKind::Busy, "BUSY_ATTACHED", message));
        }
        let node = self.node.clone();
        env::spawn_in(&mut self.guests, async move { guest::serve(node, &mut *stream).await });
    }
}
