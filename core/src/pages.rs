//! The calls with which `quorumlite run --pages` replicates an application's own SQLite files.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_cluster::DataDirectory;
use quorumlite_pages::proto::{Reply, Request};
pub use quorumlite_pages::{Places, resolve};
use quorumlite_vfs::Link;
pub use quorumlite_vfs::{
    Mount, NAME as VFS_NAME, Options, SQLITE_IOERR_COMMIT_UNKNOWN, Supervision, register_in,
};
use tokio::sync::mpsc;

use crate::backend::Route;
use crate::node::Node;

/// How long another process may take to save its places.
const SAVE_TIME: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Makes the node in the data directory of `places` use them from its next start, unless it has them
/// among its own already. Returns the node's places. Blocks.
///
/// # Errors
/// `Config` (`CONFIG_DATABASES`) if the node is running with other places; disk errors.
pub fn set_places(places: Places) -> Result<Places> {
    let dir = quorumlite_cluster::canonical(places.dir())?;
    // Another process may be starting the node with the same places.
    let deadline = env::now() + SAVE_TIME;
    while env::now() < deadline {
        let stored = Places::load(&dir)?;
        if stored.includes(&places) {
            return Ok(stored);
        } else if let Some(_locked) = DataDirectory::try_lock(&dir, false)? {
            return places.save().map(|()| places);
        }
        env::block_for(RETRY_INTERVAL);
    }
    let message = format!(
        "the node in {} is running with other databases: stop it first, or give the same --database \
         options",
        dir.display()
    );
    Err(Error::config("CONFIG_DATABASES", message))
}

/// Lets connections of the bundled SQLite that are opened with [`VFS_NAME`] use the databases of `node`.
///
/// # Errors
/// `Closed`; disk errors.
pub fn mount(node: &Node, places: Places, options: Options) -> Result<Arc<Mount>> {
    let connector = match node.backend.route() {
        Route::Remote(_) => None,
        Route::Local(node) => {
            let databases = Arc::downgrade(&node.core()?.databases);
            let connect = move || -> io::Result<Box<dyn Link>> {
                let (requests, replies) =
                    databases.upgrade().ok_or(io::ErrorKind::NotConnected)?.connect();
                Ok(Box::new(LocalLink { requests, replies }))
            };
            Some(Box::new(connect) as _)
        }
    };
    quorumlite_vfs::register_bundled()?;
    let mount = Mount::new(places, options, connector);
    mount.install();
    Ok(mount)
}

/// A link to a node in this process.
struct LocalLink {
    requests: mpsc::UnboundedSender<Request>,
    replies: mpsc::UnboundedReceiver<Reply>,
}

impl Link for LocalLink {
    fn send(&mut self, request: Request) -> io::Result<()> {
        self.requests.send(request).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn receive(&mut self) -> io::Result<Reply> {
        let reply = env::park_until(self.replies.recv(), None, || false);
        reply.ok().flatten().ok_or(io::ErrorKind::UnexpectedEof.into())
    }
}
