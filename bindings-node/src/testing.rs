//! [`NativeCluster`]: the test cluster, which `ts/testing.ts` wraps.

use std::sync::Arc;

use napi_derive::napi;
use quorumlite::{Config, Result};
use quorumlite_ffi::SharedCluster;

use crate::node::{NativeNode, OpenOptions};
use crate::operation::{Call, Cancel};
use crate::runtime::Handle;
use crate::ts;

/// Creates a cluster in a new folder in `parent`. Its nodes are stopped.
#[napi]
pub fn create_cluster(parent: String, size: u32) -> Call<NativeCluster> {
    Call::now(|| {
        let cluster = SharedCluster::new(parent.as_ref(), size)?.keeping_files();
        Ok(NativeCluster { cluster: Arc::new(cluster) })
    })
}

/// The native side of a test cluster.
#[napi]
pub struct NativeCluster {
    cluster: Arc<SharedCluster>,
}

#[napi]
impl NativeCluster {
    #[napi(getter)]
    pub fn urls(&self) -> Vec<String> {
        self.cluster.urls().to_vec()
    }

    #[napi]
    pub fn leader(&self) -> Call<u32> {
        let cluster = self.cluster.clone();
        Call::abandoned(None, async move { Ok(cluster.leader().await? as u32) })
    }

    #[napi]
    pub fn stop(&self, index: u32) -> Call {
        let cluster = self.cluster.clone();
        Call::detached(None, async move { cluster.stop(index as usize).await }).spawned()
    }

    /// `options` and the result have an element for each node.
    #[napi]
    pub fn restart(
        &self,
        indexes: Vec<u32>,
        options: Vec<OpenOptions>,
        cancel: Cancel<'_>,
    ) -> Call<Vec<Option<ts::NativeNode>>> {
        let cluster = self.cluster.clone();
        let indexes = Vec::from_iter(indexes.into_iter().map(|index| index as usize));
        let bigint = options.iter().any(|each| each.bigint == Some(true));
        let configs: Result<Vec<_>> =
            options.into_iter().map(|each| Config::try_from(each.config)).collect();
        Call::abandoned(cancel, async move {
            let opened = cluster.restart(&indexes, &configs?).await?;
            let wrap = |node| NativeNode::lazy(Handle::Owned(node), bigint);
            Ok(Vec::from_iter(opened.into_iter().map(|node| node.map(wrap))))
        })
        .spawned()
    }

    #[napi]
    pub fn close(&self) -> Call {
        let cluster = self.cluster.clone();
        Call::detached(None, async move { cluster.close().await }).spawned()
    }
}
