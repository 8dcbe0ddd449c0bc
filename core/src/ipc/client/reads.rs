//! What a client's reads need from the owner. The calls are repeated after a takeover.

use quorumlite_base::consistency::Consistency;
use quorumlite_base::error::Result;

use super::RemoteNode;
use crate::ipc::protocol::{Read, request};
use crate::options::ReadOptions;

impl RemoteNode {
    /// See [`LocalNode::catch_up`](crate::local::LocalNode::catch_up).
    pub(crate) async fn catch_up(
        &self,
        level: Consistency,
        options: &ReadOptions,
        after: u64,
    ) -> Result<()> {
        let read = Read::new(options, level, after);
        self.ask(request::Body::Read(read), options.timeout).await.map(drop)
    }
}
