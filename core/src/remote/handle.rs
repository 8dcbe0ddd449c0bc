//! [`RemoteNode`]: the state of one handle that was opened as a client.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::boxed::Boxed;
use quorumlite_base::cancel::Cancel;
use quorumlite_base::consistency::Consistency;
use quorumlite_base::env;
use quorumlite_base::error::Result;
use tokio_util::task::TaskTracker;

use super::link::Link;
use super::writes::WriteState;
use crate::local::LocalNode;
use crate::protocol::{Reply, request};
use crate::write_queue::WriteQueue;

/// Clones close together. Dropping the last one closes the handle in the background.
#[derive(Clone, Debug)]
pub(crate) struct RemoteNode {}

impl RemoteNode {
    /// The local handle, once this process has taken over.
    pub(crate) fn promoted(&self) -> Option<&LocalNode> {
        todo!()
    }

    /// The newest link, which may have ended.
    pub(crate) fn last_link(&self) -> Link {
        todo!()
    }

    /// Waits for a link that has not ended. It works until closing has finished, and after a
    /// takeover by this process.
    pub(crate) async fn link(&self, deadline: Instant) -> Result<Link> {
        todo!()
    }

    /// Waits until `old` has ended, and then as [`RemoteNode::link`].
    pub(crate) async fn next_link(&self, old: &Link, deadline: Instant) -> Result<Link> {
        todo!()
    }

    /// Sends a call that is safe to repeat, to each owner in turn, until the handle starts closing.
    /// An error in the reply is returned as `Err`.
    pub(crate) fn call(
        &self,
        body: request::Body,
        timeout: Option<Duration>,
    ) -> Boxed<'_, Result<(Reply, Link)>> {
        todo!()
    }

    /// The canonical path of the data directory.
    pub(crate) fn dir(&self) -> &Path {
        todo!()
    }

    /// The highest log index that this handle has written or may have read.
    pub(crate) fn position(&self) -> u64 {
        todo!()
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        todo!()
    }

    pub(crate) fn closing(&self) -> &Cancel {
        todo!()
    }

    pub(crate) fn writes(&self) -> &TaskTracker {
        todo!()
    }

    pub(crate) fn write_state(&self) -> &WriteState {
        todo!()
    }

    pub(crate) fn queue(&self) -> &Arc<WriteQueue> {
        todo!()
    }

    pub(crate) fn runtime(&self) -> &env::Spawner {
        todo!()
    }

    pub(crate) fn timeout(&self, timeout: Option<Duration>) -> Duration {
        todo!()
    }

    pub(crate) fn consistency(&self) -> Consistency {
        todo!()
    }

    /// Drains the queue and the writes, then closes the link, then the promoted handle.
    pub(crate) fn close(&self) -> Boxed<'static, Result<()>> {
        todo!()
    }
}
