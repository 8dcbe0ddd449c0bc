//! [`SharedCluster`]: what the test clusters of all languages wrap.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::Path;

use futures_util::future::join_all;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::random::random_u64;
use quorumlite_base::sync::Mutex;
use tempfile::TempDir;

use crate::{Config, Consistency, Node, ReadOptions};

/// These are below the ports that systems give to outgoing connections, one of which could
/// otherwise take the port of a stopped node.
const PORTS: Range<u64> = 31_000..32_768;
const MAX_NODES: u32 = 9;

/// A [`TestCluster`](super::TestCluster) that takes concurrent calls, and leaves the handles on its
/// nodes to the caller. Closing such a handle stops its node. An index out of range panics.
pub struct SharedCluster {
    urls: Vec<String>,
    /// `None` until a node's first start.
    nodes: Mutex<Vec<Option<Node>>>,
    folder: TempDir,
}

#[allow(clippy::missing_errors_doc, reason = "`TestCluster` documents them")]
impl SharedCluster {
    /// Creates a folder in `parent` and chooses the ports. All nodes are stopped.
    pub fn new(parent: &Path, size: u32) -> Result<SharedCluster> {
        let mut builder = tempfile::Builder::new();
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let folder = builder.prefix("quorumlite-").tempdir_in(parent).map_err(|e| {
            Error::new(ErrorCode::DiskError, format!("cannot create a temporary folder: {e}"))
        })?;
        let urls = cluster_urls(folder.path(), size)?;
        Ok(SharedCluster { nodes: Mutex::new(vec![None; urls.len()]), urls, folder })
    }

    /// Only `close` deletes the files then. A garbage collector may drop the cluster while the
    /// application still uses its nodes.
    #[must_use]
    pub fn keeping_files(mut self) -> SharedCluster {
        self.folder.disable_cleanup(true);
        self
    }

    /// The `quorumlite:` URL of each node.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// The index of the running node that leads a majority.
    pub async fn leader(&self) -> Result<usize> {
        let mut indexes = 0..self.urls.len();
        let node = indexes
            .clone()
            .find_map(|index| self.running(index))
            .ok_or_else(|| Error::new(ErrorCode::Closed, "all nodes are stopped: restart them"))?;
        let newest =
            ReadOptions { consistency: Some(Consistency::Linearizable), ..ReadOptions::default() };
        node.query_with("SELECT 1".into(), newest).await?;
        let leader = node.wait_for_leader(None).await?;
        let index = indexes.find(|index| node_id(*index) == leader);
        index.ok_or_else(|| Error::invalid(format!("the leader {leader} is not a test node")))
    }

    /// Disconnects and closes a node.
    pub async fn stop(&self, index: usize) -> Result<()> {
        let Some(node) = self.nodes.lock()[index].clone() else { return Ok(()) };
        if !node.is_closed() {
            node.suspend().await?;
        }
        node.close().await
    }

    /// Stops these nodes and opens them together, or all stopped ones if `indexes` is empty. After an
    /// error, none of them was opened. `configs` and the result have an element for each node of
    /// the cluster.
    pub async fn restart(
        &self,
        indexes: &[usize],
        configs: &[Config],
    ) -> Result<Vec<Option<Node>>> {
        for index in indexes {
            self.stop(*index).await?;
        }
        let open = |index: usize| async move {
            let is_chosen = match indexes {
                [] => self.running(index).is_none(),
                _ => indexes.contains(&index),
            };
            if !is_chosen {
                return Ok(None);
            }
            let node = Node::open(configs[index].clone()).await?;
            // The application's own handle has kept it open, and suspended.
            node.resume().await.map(|()| Some(node))
        };
        let opened: Vec<Result<_>> = join_all((0..self.urls.len()).map(open)).await;
        if opened.iter().any(Result::is_err) {
            let closing = Vec::from_iter(opened.iter().flatten().flatten().map(Node::close));
            join_all(closing).await;
        }
        let opened = opened.into_iter().collect::<Result<Vec<_>>>()?;
        for (node, opened) in self.nodes.lock().iter_mut().zip(&opened) {
            if opened.is_some() {
                node.clone_from(opened);
            }
        }
        Ok(opened)
    }

    /// Closes all nodes, and deletes their files. Idempotent.
    pub async fn close(&self) -> Result<()> {
        let nodes = self.nodes.lock().clone();
        let closing = Vec::from_iter(nodes.iter().flatten().map(Node::close));
        let closed = join_all(closing).await;
        _ = std::fs::remove_dir_all(self.folder.path());
        closed.into_iter().collect()
    }

    fn running(&self, index: usize) -> Option<Node> {
        self.nodes.lock()[index].clone().filter(|node| !node.is_closed())
    }
}

impl std::fmt::Debug for SharedCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The URLs have the secret.
        f.debug_struct("SharedCluster").field("folder", &self.folder).finish_non_exhaustive()
    }
}

fn node_id(index: usize) -> String {
    format!("n{}", index + 1)
}

/// The `quorumlite:` URL of each node of a new test cluster in `folder`.
fn cluster_urls(folder: &Path, size: u32) -> Result<Vec<String>> {
    if !(1..=MAX_NODES).contains(&size) {
        return Err(Error::invalid(format!("a test cluster has 1 to {MAX_NODES} nodes")));
    }
    let addresses = free_addresses(size as usize)?;
    // A node that listens and has no peers forms a cluster by itself.
    let peers = if size > 1 { format!("&peers={}", addresses.join(",")) } else { String::new() };
    let secret = format!("{:016x}{:016x}", random_u64()?, random_u64()?);
    let url = |(index, address)| {
        let id = node_id(index);
        let dir = folder.join(&id).to_string_lossy().into_owned();
        let dir = utf8_percent_encode(&dir, NON_ALPHANUMERIC);
        format!("quorumlite:{dir}?node_id={id}&listen={address}{peers}&secret={secret}")
    };
    Ok(addresses.iter().enumerate().map(url).collect())
}

#[expect(clippy::disallowed_types, reason = "the simulation starts no test cluster")]
fn free_addresses(count: usize) -> Result<Vec<String>> {
    let first = PORTS.start + random_u64()? % (PORTS.end - PORTS.start);
    let ports = (first..PORTS.end).chain(PORTS.start..first);
    let addresses = ports.map(|port| format!("{}:{port}", Ipv4Addr::LOCALHOST));
    let is_free = |address: &String| std::net::TcpListener::bind(address).is_ok();
    let free = Vec::from_iter(addresses.filter(is_free).take(count));
    if free.len() < count {
        let message = format!("a test cluster needs {count} free ports in {PORTS:?} on loopback");
        return Err(Error::new(ErrorCode::OutOfResources, message));
    }
    Ok(free)
}
