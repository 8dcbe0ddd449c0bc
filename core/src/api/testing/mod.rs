//! [`TestCluster`]: a real cluster for an application's tests.

mod shared;

use quorumlite_base::error::Result;
#[doc(hidden)]
pub use shared::SharedCluster;

use crate::{Config, Node};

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
    shared: SharedCluster,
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
        let shared = SharedCluster::new(&std::env::temp_dir(), size)?;
        let configs = Vec::from_iter(shared.urls().iter().map(Config::new).map(configure));
        let nodes = shared.restart(&[], &configs).await?.into_iter().flatten().collect();
        Ok(TestCluster { nodes, configs, shared })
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
        self.shared.leader().await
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
        self.shared.stop(index).await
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
        if indexes.is_empty() {
            return Ok(());
        }
        let opened = self.shared.restart(indexes, &self.configs).await?;
        for (node, opened) in self.nodes.iter_mut().zip(opened) {
            if let Some(opened) = opened {
                *node = opened;
            }
        }
        Ok(())
    }

    /// Closes all nodes, and deletes their files.
    ///
    /// # Errors
    /// As [`Node::close`].
    pub async fn close(self) -> Result<()> {
        self.shared.close().await
    }
}
