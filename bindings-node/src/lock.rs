//! [`NativeLock`]: the core's locks for JavaScript.

use napi::Result;
use napi::bindgen_prelude::Function;
use napi_derive::napi;
use quorumlite::{Lock, LockHolder, LockOptions};

use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Call, Cancel};
use crate::outcome::Lazy;
use crate::runtime::call_after;
use crate::ts;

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
        let (ttl, timeout) = (seconds("ttl", ttl)?, seconds("timeout", timeout)?);
        let lock = match wait {
            true => Some(node.lock(&name, LockOptions { ttl, timeout }).await?),
            false => node.try_lock(&name, LockOptions { ttl, timeout }).await?,
        };
        Ok(lock.map(|lock| NativeLock { lock }))
    })
}

/// Resolves to a `LockHolder` of `ts/lock.ts`, or to null.
#[napi]
pub fn lock_holder(
    node: &NativeNode,
    name: String,
    cancel: Cancel<'_>,
) -> Call<Option<ts::LockHolder>> {
    let node = node.node.clone();
    Call::abandoned(cancel, async move { Ok(node.lock_holder(&name).await?.map(holder)) })
}

/// Resolves once the holder's token differs from `known`.
#[napi]
pub fn next_holder(
    node: &NativeNode,
    name: String,
    known: Option<f64>,
    cancel: Cancel<'_>,
) -> Call<Option<ts::LockHolder>> {
    let (node, known) = (node.node.clone(), known.map(|token| token as u64));
    let next = async move { Ok(node.next_lock_holder(&name, known).await?.map(holder)) };
    Call::abandoned(cancel, next)
}

fn holder(holder: LockHolder) -> Lazy {
    Lazy::object(move |o| {
        o.set("nodeId", holder.node_id)?;
        o.set("token", holder.token as f64)
    })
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
