//! Cluster-wide named locks.

use quorumlite_base::boxed::boxed;
use quorumlite_base::error::Result;

use super::Node;
use crate::api::lock::{
    Lock, LockHolder, LockOptions, lock, lock_holder, next_lock_holder, try_lock,
};

impl Node {
    /// Acquires the cluster-wide lock `name`, waiting while it is held. It is renewed in the
    /// background until it is released or dropped, or this handle closes. It is not reentrant.
    ///
    /// Afterwards this handle's reads see every write of earlier holders. Dropping the future
    /// releases anything it has acquired.
    ///
    /// ```
    /// # use quorumlite::*;
    /// # #[tokio::main] async fn main() -> Result<()> {
    /// # let node = Node::open(Config::new(":memory:")).await?;
    /// # node.execute("CREATE TABLE person(id INTEGER PRIMARY KEY, name TEXT UNIQUE)", ()).await?;
    /// let lock = node.lock("cleanup", LockOptions::default()).await?;
    /// // The guard makes the batch fail if the lock was lost.
    /// node.execute_batch([lock.guard(), "DELETE FROM person WHERE name IS NULL".into()]).await?;
    /// lock.release().await?;
    /// # node.close().await }
    /// ```
    ///
    /// # Errors
    /// `Timeout` (`TIMEOUT`) if the lock was not acquired in time; `Config` (`CONFIG_INVALID`) if
    /// the name is not 1 to 255 bytes or `ttl` is out of range; `Unavailable`; `Closed`.
    pub fn lock(
        &self,
        name: &str,
        options: LockOptions,
    ) -> impl Future<Output = Result<Lock>> + Send {
        let name = name.to_owned();
        boxed(async move { lock(&self.backend, &self.lock_queues, &name, options).await })
    }

    /// Like [`Node::lock`], but returns `None` if the lock is held. The timeout limits the wait for
    /// the cluster's answer.
    ///
    /// # Errors
    /// As [`Node::lock`].
    pub fn try_lock(
        &self,
        name: &str,
        options: LockOptions,
    ) -> impl Future<Output = Result<Option<Lock>>> + Send {
        let name = name.to_owned();
        boxed(async move { try_lock(&self.backend, &name, options).await })
    }

    /// Returns the holder of the lock `name`, or `None` if it is free or this node has seen no
    /// renewal within its time to live. The answer is as fresh as this handle's reads and may
    /// already be outdated.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) if the name is not 1 to 255 bytes long. Otherwise as
    /// [`Database::query`](crate::Database::query).
    pub fn lock_holder(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Option<LockHolder>>> + Send {
        let name = name.to_owned();
        boxed(async move { lock_holder(&self.backend, &name).await })
    }

    /// Waits without a timeout until the [holder](Node::lock_holder)'s token differs from `known`
    /// (`None`: no holder), and returns the new holder. Short-lived holders may be missed.
    ///
    /// # Errors
    /// `Config` (`CONFIG_INVALID`) for the name; `Closed`; `Unavailable` if this node has stopped.
    pub fn next_lock_holder(
        &self,
        name: &str,
        known: Option<u64>,
    ) -> impl Future<Output = Result<Option<LockHolder>>> + Send {
        let name = name.to_owned();
        boxed(async move {
            self.backend.closing().unless(next_lock_holder(&self.backend, &name, known)).await
        })
    }
}
