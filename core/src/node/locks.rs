//! Cluster-wide named locks.

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;

use super::Node;
use crate::lock::{Lock, LockHolder, LockOptions, lock, lock_holder, next_lock_holder, try_lock};

impl Node {
    /// Takes the lock `name`, of which there is one in the whole cluster, and waits while somebody else has it. It is
    /// renewed in the background until it is released or dropped, or this handle is closed. It is not reentrant.
    ///
    /// Reads of this handle then see all that earlier holders wrote. Who drops the future holds nothing: what it took
    /// meanwhile is released.
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT_LOCK`) where it was not to be had in time; `Config` (`CONFIG_LOCK`) for a name that has not 1 to
    /// 255 bytes, and a `ttl` out of range; `Unavailable`, `Closed`.
    pub fn lock(
        &self,
        name: &str,
        options: LockOptions,
    ) -> impl Future<Output = Result<Lock>> + Send {
        let name = name.to_owned();
        boxed(async move { lock(&self.local, &self.lock_queues, &name, options).await })
    }

    /// As [`Node::lock`], but gives `None` where somebody else has it. The timeout is for the cluster's answer.
    ///
    /// # Errors
    /// As [`Node::lock`].
    pub fn try_lock(
        &self,
        name: &str,
        options: LockOptions,
    ) -> impl Future<Output = Result<Option<Lock>>> + Send {
        let name = name.to_owned();
        boxed(async move { try_lock(&self.local, &name, options).await })
    }

    /// Who holds the lock `name`; `None` where nobody does, or its ttl has run out by this node's clock. It is as fresh
    /// as a read of this handle, and may have changed when it is looked at: only taking a lock decides.
    ///
    /// # Errors
    /// `Config` (`CONFIG_LOCK`) for the name; as [`Node::query`].
    pub fn lock_holder(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Option<LockHolder>>> + Send {
        let name = name.to_owned();
        boxed(async move { lock_holder(&self.local, &name).await })
    }

    /// Waits, for however long, until the [holder](Node::lock_holder) is another than the one with the token `known`
    /// (`None`: nobody), and says who it is then. One who came and went in between may be left out.
    ///
    /// # Errors
    /// `Config` (`CONFIG_LOCK`) for the name; `Closed`; `Unavailable` where this node has stopped.
    pub fn next_lock_holder(
        &self,
        name: &str,
        known: Option<u64>,
    ) -> impl Future<Output = Result<Option<LockHolder>>> + Send {
        let name = name.to_owned();
        boxed(async move {
            self.local.closing().unless(next_lock_holder(&self.local, &name, known)).await
        })
    }
}
