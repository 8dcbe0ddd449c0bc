//! [`SharedNode`]: keeps a node open between short connections.
//!
//! Connections with equal options share one handle, which *lingers* after the last of them. A task
//! for each handle polls for its expiry, so that connecting and closing wake no thread.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorumlite_base::address::split_address;
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::folder::FileId;
use quorumlite_base::host::per_process::PerProcess;
use quorumlite_base::host::{fork, system};
use quorumlite_base::sync::Mutex;
use quorumlite_cluster::LockFile;
use quorumlite_cluster::config::Config;

use super::url::apply_url;
use crate::api::node::Node;
use crate::local::LocalNode;

/// How long a handle stays open without users.
const LINGER: Duration = Duration::from_secs(2);
/// How long a blocking caller waits for a handle to close.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

/// An entry stays until its handle has finished closing, so that others can wait for that.
static ENTRIES: PerProcess<Mutex<Vec<Arc<Entry>>>> = PerProcess::new();

struct Entry {
    config: Config,
    node: Node,
    pid: u32,
    /// The canonical path of the directory.
    dir: Option<PathBuf>,
    lock_file: LockFile,
    /// The lock file's ID when the handle was opened. `None` if the handle is not to be shared.
    lock_id: Option<FileId>,
    usage: Mutex<Usage>,
}

struct Usage {
    users: usize,
    released_at: Instant,
    /// The owner forked while in use. Its children cannot take over, so the handle does not expire.
    is_pinned: bool,
    is_closing: bool,
}

/// One connection's share of a [`Node`]. Dropping it releases the share without waiting.
///
/// The handle stays open for two seconds after its last share is released, or until
/// [`close_shared`] if the owner forked while it was in use. It closes at once if it is in memory,
/// is `exclusive`, has failed, or owns a directory on Windows, which could not be deleted
/// meanwhile.
pub struct SharedNode {
    entry: Arc<Entry>,
    /// [`fork::count`] when the share was taken; `None` once it is released.
    forks: Option<u64>,
}

impl SharedNode {
    /// Shares an open handle with equal options, if there is one. Needs no runtime.
    pub fn try_get(config: &Config) -> Option<SharedNode> {
        let entries = ENTRIES.get().lock();
        let mut usable = entries.iter().filter(|e| e.config == *config && e.is_reusable());
        usable.find_map(|entry| {
            let mut usage = entry.usage.lock();
            if usage.is_closing {
                return None;
            }
            usage.users += 1;
            Some(SharedNode { entry: entry.clone(), forks: Some(fork::count()) })
        })
    }

    /// Shares a handle or opens one.
    ///
    /// # Errors
    /// Those of [`Node::open`].
    pub async fn open(config: Config) -> Result<SharedNode> {
        let config = apply_url(config)?;
        if let Some(shared) = SharedNode::try_get(&config) {
            return Ok(shared);
        }
        let forks = Some(fork::count());
        let node = Node::open(config.clone()).await?;
        // Another connection may have opened at the same time.
        if let Some(shared) = SharedNode::try_get(&config)
            && shared.node().is_owner() == node.is_owner()
        {
            node.close().await?;
            return Ok(shared);
        }
        Ok(SharedNode { entry: Entry::register(config, node), forks })
    }

    /// The handle. Closing it would close it for every connection that shares it.
    pub fn node(&self) -> &Node {
        &self.entry.node
    }

    /// Releases this share. If that closes the handle, returns a future for the result of
    /// [`Node::close`], which need not be polled. Needs no runtime.
    pub fn release(mut self) -> Option<Boxed<'static, Result<()>>> {
        self.release_once()
    }

    fn release_once(&mut self) -> Option<Boxed<'static, Result<()>>> {
        let has_forked = self.forks.take()? != fork::count();
        let entry = &self.entry;
        if has_forked && entry.pid != std::process::id() {
            return None;
        }
        let is_owner = entry.node.backend.kept_open().is_some();
        let prevents_deletion = cfg!(windows) && is_owner;
        let lingers = entry.lock_id.is_some() && entry.is_healthy() && !prevents_deletion;
        {
            let mut usage = entry.usage.lock();
            usage.users -= 1;
            usage.released_at = env::now();
            usage.is_pinned |= has_forked && is_owner;
        }
        if lingers { None } else { entry.close_if(|usage| usage.users == 0) }
    }
}

impl Drop for SharedNode {
    fn drop(&mut self) {
        drop(self.release_once());
    }
}

impl std::fmt::Debug for SharedNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SharedNode").field(self.node()).finish()
    }
}

impl Entry {
    /// Adds an entry with one user.
    fn register(config: Config, node: Node) -> Arc<Entry> {
        let lock_file = LockFile::of(config.dir());
        let usage =
            Usage { users: 1, released_at: env::now(), is_pinned: false, is_closing: false };
        let entry = Arc::new(Entry {
            pid: std::process::id(),
            dir: system::canonicalize(config.dir()).ok(),
            lock_id: if config.may_be_client() { lock_file.id() } else { None },
            usage: Mutex::new(usage),
            lock_file,
            config,
            node,
        });
        ENTRIES.get().lock().push(entry.clone());
        if entry.lock_id.is_some() {
            env::spawn(entry.clone().expire());
        }
        entry
    }

    fn is_healthy(&self) -> bool {
        let is_running =
            |node: &LocalNode| node.core().is_ok_and(|c| c.replica.stopped().is_none());
        self.node.backend.check_open().is_ok()
            && !self.node.backend.is_detached()
            && self.node.backend.kept_open().is_none_or(is_running)
    }

    /// The owner keeps the lock file open, so a new directory cannot have a file with the same ID.
    fn is_reusable(&self) -> bool {
        self.lock_id.is_some() && self.lock_file.id() == self.lock_id && self.is_healthy()
    }

    /// Whether opening `config` would fail, or ignore an option, because of this handle.
    fn obstructs(&self, config: &Config) -> bool {
        if self.dir.as_deref() != Some(config.dir()) {
            return fixed_ports(&self.config).any(|port| fixed_ports(config).any(|p| p == port));
        }
        !self.is_reusable()
            || !config.may_be_client()
            || config.node_id != self.config.node_id
            || config.digests() != self.config.digests()
    }

    async fn expire(self: Arc<Self>) {
        let mut next = env::now() + LINGER;
        loop {
            let pause = async move {
                env::sleep_until(next).await;
                Ok(())
            };
            let is_closed = self.node.backend.closing().unless(pause).await.is_err();
            let now = env::now();
            next = now + LINGER;
            let closing = self.close_if(|usage| {
                if is_closed || usage.users > 0 {
                    return is_closed;
                }
                if usage.is_pinned {
                    return !self.is_reusable();
                }
                next = usage.released_at + LINGER;
                next <= now
            });
            if closing.is_some() {
                return;
            }
        }
    }

    /// Starts closing if `condition` holds. Returns a future for the result if the handle is
    /// closing, for whatever reason.
    fn close_if(
        self: &Arc<Self>,
        condition: impl FnOnce(&Usage) -> bool,
    ) -> Option<Boxed<'static, Result<()>>> {
        let mut usage = self.usage.lock();
        if usage.is_closing {
            return Some(boxed(self.node.close()));
        }
        if !condition(&usage) {
            return None;
        }
        usage.is_closing = true;
        drop(usage);
        let entry = self.clone();
        let close = self.node.close();
        let task = self.node.backend.runtime().spawn(async move {
            let result = close.await;
            ENTRIES.get().lock().retain(|other| !Arc::ptr_eq(other, &entry));
            result
        });
        Some(boxed(async move { task.await.map_err(|e| Error::closed().with_source(e))? }))
    }
}

fn fixed_ports(config: &Config) -> impl Iterator<Item = u16> {
    let addresses = config.listen.iter().chain(&config.http.address);
    addresses.filter_map(|a| split_address(a)).map(|(_, port)| port).filter(|port| *port != 0)
}

/// Closes the selected entries for which `condition` holds, and also waits for the selected ones
/// that are closing already.
fn close_all(select: impl Fn(&Entry) -> bool, condition: fn(&Usage) -> bool) -> Boxed<'static, ()> {
    let entries = ENTRIES.get().lock().clone();
    let selected = entries.iter().filter(|entry| select(entry));
    let closing: Vec<_> = selected.filter_map(|entry| entry.close_if(condition)).collect();
    // The write queue has logged any error.
    boxed(async move { drop(join_all(closing).await) })
}

/// Closes the handles of [`SharedNode`] that are only lingering. Call it before `fork`, so that the
/// child can own their directories.
pub async fn close_lingering() {
    close_all(|_| true, |usage| usage.users == 0 && !usage.is_pinned).await;
}

/// Closes all handles of [`SharedNode`], even those in use. Call it when the process exits.
pub async fn close_shared() {
    close_all(|_| true, |_| true).await;
}

/// Closes the unused handles that conflict with `config`, whose path must be canonical.
pub(crate) fn close_obstructing(config: &Config) -> Boxed<'static, ()> {
    close_all(|entry| entry.obstructs(config), |usage| usage.users == 0)
}

/// Closes the unused handles of a directory. Blocks.
pub(crate) fn close_lingering_in(dir: &Path) {
    let Ok(dir) = system::canonicalize(dir) else { return };
    let closed = close_all(|entry| entry.dir.as_ref() == Some(&dir), |usage| usage.users == 0);
    // After a timeout, the caller finds the directory in use.
    _ = env::park_until(closed, Some(env::now() + CLOSE_WAIT), || false);
}
