//! [`TestCluster`]: a real cluster for an application's tests.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::Path;

use futures_util::future::join_all;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::random::random_u64;
use tempfile::TempDir;

use crate::{Config, Consistency, Node};

/// These are below the ports that systems give to outgoing connections, one of which could
/// otherwise take the port of a stopped node.
const PORTS: Range<u64> = 31_000..32_768;
const MAX_NODES: u32 = 9;

/// Nodes in this process and in a temporary folder, which talk over loopback. A test can stop and
/// restart them. The node with the index 0 has the ID `n1`, and so on.
///
/// ```
/// # #[tokio::main] async fn main() -> quorumlite::Result<()> {
/// let mut cluster = quorumlite::testing::TestCluster::start().await?;
/// cluster.nodes()[0].execute("CREATE TABLE note(text TEXT)", ()).await?;
///
/// let old = cluster.leader().await?;
/// cluster.stop(old).await?;
/// let new = cluster.leader().await?;
/// cluster.nodes()[new].execute("INSERT INTO note VALUES ('still saved')", ()).await?;
///
/// cluster.restart(&[old]).await?;
/// assert_eq!(cluster.nodes()[old].query("SELECT * FROM note", ()).await?.len(), 1);
/// cluster.close().await
/// # }
/// ```
#[derive(Debug)]
pub struct TestCluster {
    nodes: Vec<Node>,
    configs: Vec<Config>,
    folder: TempDir,
}

impl TestCluster {
    /// Starts three voters, and returns when they have elected a leader.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub async fn start() -> Result<TestCluster> {
        TestCluster::start_with(3, |config| config).await
    }

    /// Starts `size` voters, from 1 to 9. `configure` adds options to each.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub async fn start_with(
        size: u32,
        configure: impl Fn(Config) -> Config,
    ) -> Result<TestCluster> {
        let folder = TempDir::with_prefix("quorumlite-").map_err(|e| {
            Error::new(ErrorCode::DiskError, format!("cannot create a temporary folder: {e}"))
        })?;
        let urls = cluster_urls(folder.path(), size)?;
        let configs = Vec::from_iter(urls.into_iter().map(Config::new).map(configure));
        let opened = join_all(configs.iter().cloned().map(Node::open)).await;
        Ok(TestCluster { nodes: opened.into_iter().collect::<Result<_>>()?, configs, folder })
    }

    /// The handle on each node. That of a stopped one is closed, and a restart replaces it.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Waits until a running node leads a majority, and returns its index.
    ///
    /// # Errors
    /// `Unavailable` or `Timeout` if too few nodes run; `Closed` if none does.
    pub async fn leader(&self) -> Result<usize> {
        let node = self.nodes.iter().find(|node| is_running(node)).ok_or_else(Error::closed)?;
        node.backend.catch_up_at(Some(Consistency::Linearizable)).await?;
        let leader = node.wait_for_leader(None).await?;
        let index = (0..self.nodes.len()).find(|index| node_id(*index) == leader);
        index.ok_or_else(|| Error::invalid(format!("the leader {leader} is not a test node")))
    }

    /// Disconnects and closes a node. If the application has opened it too, that handle stays
    /// disconnected until the restart. Idempotent.
    ///
    /// # Errors
    /// As [`Node::close`].
    ///
    /// # Panics
    /// If there is no node with this index.
    pub async fn stop(&self, index: usize) -> Result<()> {
        let node = &self.nodes[index];
        if is_running(node) {
            node.suspend().await?;
        }
        node.close().await
    }

    /// Stops these nodes if they run, and then opens them together. It waits for a leader, so a
    /// majority must be running afterwards.
    ///
    /// # Errors
    /// As [`Node::open`].
    ///
    /// # Panics
    /// If there is no node with one of the indexes.
    pub async fn restart(&mut self, indexes: &[usize]) -> Result<()> {
        for index in indexes {
            self.stop(*index).await?;
        }
        let opened =
            join_all(indexes.iter().map(|index| reopen(self.configs[*index].clone()))).await;
        for (index, node) in indexes.iter().zip(opened) {
            self.nodes[*index] = node?;
        }
        Ok(())
    }

    /// Closes all nodes, and deletes their files.
    ///
    /// # Errors
    /// As [`Node::close`].
    pub async fn close(self) -> Result<()> {
        let closed = join_all(self.nodes.iter().map(Node::close)).await;
        drop(self.folder);
        closed.into_iter().collect()
    }
}

fn is_running(node: &Node) -> bool {
    node.backend.check_open().is_ok()
}

async fn reopen(config: Config) -> Result<Node> {
    let node = Node::open(config).await?;
    node.resume().await.map(|()| node)
}

fn node_id(index: usize) -> String {
    format!("n{}", index + 1)
}

/// The `quorumlite:` URL of each node of a new test cluster in `folder`, for the bindings.
#[doc(hidden)]
pub fn cluster_urls(folder: &Path, size: u32) -> Result<Vec<String>> {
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
