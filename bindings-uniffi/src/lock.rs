//! [`NativeLock`]: the core's locks.

use std::sync::Arc;

use quorumlite::{Lock, LockOptions};

use crate::cancellation::Cancellation;
use crate::config::seconds;
use crate::generated::LockHolder;
use crate::node::NativeNode;
use crate::operation::{Result, cancellable, detachable};

/// The observed state of a lock.
#[derive(Debug, Clone, PartialEq, uniffi::Record)]
pub struct LockState {
    /// `None` if the lock is free.
    pub holder: Option<LockHolder>,
}

/// The result of trying to acquire a lock.
#[derive(uniffi::Record)]
pub struct LockAttempt {
    /// `None` if the lock is already held.
    pub lock: Option<Arc<NativeLock>>,
}

#[uniffi::export]
impl NativeNode {
    /// Acquires a lock, optionally waiting. If cancelled, returns `None` and holds nothing.
    pub async fn take_lock(
        self: Arc<Self>,
        name: String,
        ttl: Option<f64>,
        timeout: Option<f64>,
        wait: bool,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<LockAttempt>> {
        let ttl = seconds("ttl", ttl)?;
        let timeout = seconds("timeout", timeout)?;
        let work = async move {
            let lock = if wait {
                Some(self.node.lock(&name, LockOptions { ttl, timeout }).await?)
            } else {
                self.node.try_lock(&name, LockOptions { ttl, timeout }).await?
            };
            Ok(LockAttempt { lock: lock.map(|lock| Arc::new(NativeLock { lock, _node: self })) })
        };
        cancellation.run(cancellable(work)).await
    }

    /// Waits until the holder's token differs from `known`, and returns the new state.
    pub async fn next_lock_holder(
        &self,
        name: String,
        known: Option<u64>,
        cancellation: Arc<Cancellation>,
    ) -> Result<Option<LockState>> {
        let node = self.node.clone();
        let work = async move { Ok(node.next_lock_holder(&name, known).await?.map(Into::into)) };
        Ok(cancellation.run(cancellable(work)).await?.map(|holder| LockState { holder }))
    }
}

/// The native handle of a lock. When it is dropped, it is released.
#[derive(uniffi::Object)]
pub struct NativeLock {
    lock: Lock,
    /// Keeps the node open: this may be its last reference.
    _node: Arc<NativeNode>,
}

#[uniffi::export]
impl NativeLock {
    /// Its fencing token.
    pub fn token(&self) -> u64 {
        self.lock.token()
    }

    /// The fencing statement, which fails once the lock is lost. (`guard` is a Swift keyword.)
    pub fn guard_sql(&self) -> String {
        self.lock.guard()
    }

    /// Whether it is held for certain.
    pub fn is_held(&self) -> bool {
        self.lock.is_held()
    }

    /// Waits until the lock is no longer held. Returns `None` if cancelled.
    pub async fn lost(&self, cancellation: Arc<Cancellation>) -> Result<Option<bool>> {
        let lost = self.lock.lost();
        let work = async move {
            lost.await;
            Ok(true)
        };
        cancellation.run(cancellable(work)).await
    }

    /// Releases the lock. Idempotent.
    pub async fn release(&self) -> Result<()> {
        detachable(self.lock.release()).await
    }
}
