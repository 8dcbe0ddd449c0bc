//! [`NativeLock`]: the core's locks.

use std::sync::Arc;

use quorumlite::{Lock, LockOptions};

use crate::cancellation::Cancellation;
use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Result, abandonable, detachable};

/// Who holds a lock.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct LockHolder {
    /// The node on which it was taken.
    pub node_id: String,
    /// Its fencing token.
    pub token: u64,
}

/// What was seen of a lock.
#[derive(Debug, Clone, PartialEq, Eq, uniffi::Record)]
pub struct LockState {
    /// None where it is free.
    pub holder: Option<LockHolder>,
}

impl From<Option<quorumlite::LockHolder>> for LockState {
    fn from(holder: Option<quorumlite::LockHolder>) -> Self {
        LockState { holder: holder.map(|h| LockHolder { node_id: h.node_id, token: h.token }) }
    }
}

/// What came of asking for a lock.
#[derive(uniffi::Record)]
pub struct LockAttempt {
    /// None where somebody else has it.
    pub lock: Option<Arc<NativeLock>>,
}

#[uniffi::export]
impl NativeNode {
    /// Takes a lock; where somebody else has it, it may `wait`. Cancelled, it gives none and holds nothing.
    pub async fn take_lock(
        self: Arc<Self>,
        name: String,
        ttl: Option<f64>,
        timeout: Option<f64>,
        wait: bool,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<LockAttempt>> {
        let (ttl, timeout) = (seconds("ttl", ttl)?, seconds("timeout", timeout)?);
        let work = async move {
            let lock = match wait {
                true => Some(self.node.lock(&name, LockOptions { ttl, timeout }).await?),
                false => self.node.try_lock(&name, LockOptions { ttl, timeout }).await?,
            };
            Ok(LockAttempt { lock: lock.map(|lock| Arc::new(NativeLock { lock, _node: self })) })
        };
        cancellation.unless(abandonable(work)).await
    }

    /// Who holds a lock.
    pub async fn lock_holder(&self, name: String) -> Result<LockState> {
        let node = self.node.clone();
        abandonable(async move { node.lock_holder(&name).await }).await.map(Into::into)
    }

    /// The same, once that is another than the one with the token `known`.
    pub async fn next_lock_holder(
        &self,
        name: String,
        known: Option<u64>,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<LockState>> {
        let node = self.node.clone();
        let work = async move { node.next_lock_holder(&name, known).await };
        Ok(cancellation.unless(abandonable(work)).await?.map(Into::into))
    }
}

/// The native handle of a lock. When it is dropped, it is released.
#[derive(uniffi::Object)]
pub struct NativeLock {
    lock: Lock,
    /// Nobody else may hold it, and it closes where it goes.
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeLock {
    /// Its fencing token.
    pub fn token(&self) -> u64 {
        self.lock.token()
    }

    /// The statement that fails once somebody else may have it. (`guard` is a word of Swift's.)
    pub fn guard_sql(&self) -> String {
        self.lock.guard()
    }

    /// Whether it is held for certain.
    pub fn is_held(&self) -> bool {
        self.lock.is_held()
    }

    /// Waits until it is held no longer; gives none where that is cancelled.
    pub async fn lost(&self, cancellation: Arc<Cancellation>) -> Result<Option<bool>> {
        let lost = self.lock.lost();
        let work = async move {
            lost.await;
            Ok(true)
        };
        cancellation.unless(abandonable(work)).await
    }

    /// Releases it. Again is harmless.
    pub async fn release(&self) -> Result<()> {
        detachable(self.lock.release()).await
    }
}
