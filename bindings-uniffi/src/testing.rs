//! [`NativeCluster`]: the test cluster, which `TestCluster` wraps in Kotlin and Swift.

use std::sync::Arc;

use quorumlite_ffi::SharedCluster;

use crate::cancellation::Cancellation;
use crate::generated::Config;
use crate::node::{NativeNode, install_http};
use crate::operation::{Result, cancellable, detachable};

/// Creates a cluster in a new folder in `parent`. Its nodes are stopped.
///
/// # Errors
/// `Config` unless `size` is from 1 to 9.
#[uniffi::export]
pub fn create_cluster(parent: String, size: u32) -> Result<Arc<NativeCluster>> {
    let cluster = SharedCluster::new(parent.as_ref(), size)?.keeping_files();
    Ok(Arc::new(NativeCluster { cluster: Arc::new(cluster) }))
}

/// The native handle of a test cluster.
#[derive(uniffi::Object)]
pub struct NativeCluster {
    cluster: Arc<SharedCluster>,
}

#[uniffi::export]
impl NativeCluster {
    /// The URL of each node.
    pub fn urls(&self) -> Vec<String> {
        self.cluster.urls().to_vec()
    }

    /// The index of the leader. If cancelled, returns `None`.
    pub async fn leader(&self, cancellation: Arc<Cancellation>) -> Result<Option<u32>> {
        let cluster = self.cluster.clone();
        cancellation.run(cancellable(async move { Ok(cluster.leader().await? as u32) })).await
    }

    /// Disconnects and closes a node.
    pub async fn stop(&self, index: u32) -> Result<()> {
        let cluster = self.cluster.clone();
        detachable(async move { cluster.stop(index as usize).await }).await
    }

    /// Opens these nodes again, or all stopped ones if there is no index. `configs` and the result
    /// have an element for each node. If cancelled, returns `None`.
    pub async fn restart(
        &self,
        indexes: Vec<u32>,
        configs: Vec<Config>,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<Vec<Option<Arc<NativeNode>>>>> {
        install_http();
        let cluster = self.cluster.clone();
        let indexes = Vec::from_iter(indexes.into_iter().map(|index| index as usize));
        let configs = configs.into_iter().map(quorumlite::Config::try_from);
        let configs = configs.collect::<std::result::Result<Vec<_>, _>>()?;
        let work = async move {
            let opened = cluster.restart(&indexes, &configs).await?;
            Ok(Vec::from_iter(opened.into_iter().map(|node| node.map(NativeNode::owned))))
        };
        cancellation.run(cancellable(work)).await
    }

    /// Closes all nodes, and deletes their files. (UniFFI reserves the name `close`.)
    pub async fn end(&self) -> Result<()> {
        let cluster = self.cluster.clone();
        detachable(async move { cluster.close().await }).await
    }
}
