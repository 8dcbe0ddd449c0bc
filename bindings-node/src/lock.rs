//! [`NativeLock`]: the core's locks for JavaScript.

use napi::Result;
use napi::bindgen_prelude::Function;
use napi_derive::napi;
use quorumlite::{Lock, LockOptions};

use crate::config::seconds;
use crate::generated::LockHolder;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::runtime::call_after;

/// Resolves to a `NativeLock`, or to null if the lock is held and `wait` is false.
#[napi]
pub fn take_lock(
    node: &NativeNode,
    name: String,
    ttl: Option<f64>,
    timeout: Option<f64>,
    wait: bool,
    cancel: Cancel<'_>,
) -> Call<Option<NativeLock>> {
    let node = node.node.clone();
    Call::abandoned(cancel, async move {
        let ttl = seconds("ttl", ttl)?;
        let timeout = seconds("timeout", timeout)?;
        let lock = if wait {
            Some(node.lock(&name, LockOptions { ttl, timeout }).await?)
        } else {
            node.try_lock(&name, LockOptions { ttl, timeout }).await?
        };
        Ok(lock.map(|lock| NativeLock { lock }))
    })
}

/// Resolves once the holder's token differs from `known`.
#[napi]
pub fn next_holder(
    node: &NativeNode,
    name: String,
    known: Option<f64>,
    cancel: Cancel<'_>,
) -> Call<Option<LockHolder>> {
    let node = node.node.clone();
    let known = known.map(|token| token as u64);
    let next = async move { Ok(node.next_lock_holder(&name, known).await?.map(Into::into)) };
    Call::abandoned(cancel, next)
}

/// The native side of a lock. When garbage collected, it is released.
#[napi]
pub struct NativeLock {
    lock: Lock,
}

#[napi]
impl NativeLock {
    /// See `Lock` in `ts/lock.ts`; likewise for the methods below.
    #[napi(getter)]
    pub fn token(&self) -> f64 {
        self.lock.token() as f64
    }

    #[napi(getter)]
    pub fn guard(&self) -> String {
        self.lock.guard()
    }

    #[napi(getter)]
    pub fn held(&self) -> bool {
        self.lock.is_held()
    }

    #[napi]
    pub fn when_lost(&self, callback: Function<'_, (), ()>) -> Result<()> {
        call_after(self.lock.lost(), callback)
    }

    #[napi]
    pub fn release(&self) -> Call {
        Call::detached(None, self.lock.release())
    }
}
