//! Checking a replica, and recovering from a clock that was far ahead.

use std::time::Duration;

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;
use quorumlite_base::status::ContentHash;

use super::Node;
use crate::ipc::protocol::admin_call::Call;
use crate::ipc::protocol::admin_command::Command;
use crate::ipc::protocol::{Empty, body_of};

impl Node {
    /// Resets log time, by which idempotency keys and tokens expire, to the leader's clock on all
    /// nodes. Log time never decreases otherwise, so one write under a clock that was far ahead
    /// freezes it. This can be called on any node, and returns when that node has applied the
    /// reset.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if log time is not ahead of the leader's clock; `Unavailable` or
    /// `Timeout` without a quorum.
    pub fn reset_clock(
        &self,
        timeout: Option<Duration>,
    ) -> impl Future<Output = Result<()>> + Send {
        self.admin(Command::ResetClock(Empty {}), timeout)
    }

    /// A hash of the pages of all local databases, and the applied index that it belongs to. Two
    /// nodes at the same index have the same hash.
    ///
    /// # Errors
    /// `Closed`.
    pub fn content_hash(&self) -> impl Future<Output = Result<ContentHash>> + Send {
        boxed(async move {
            let content =
                body_of!(ContentHash, self.ask(Call::ContentHash(Empty {}), None).await?)?;
            Ok(ContentHash { hash: content.hash, index: content.index })
        })
    }
}
