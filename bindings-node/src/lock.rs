//! [`NativeLock`]: the core's locks for JavaScript.

use napi::bindgen_prelude::{Function, Object};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi::{Env, Error, Result};
use napi_derive::napi;
use quorumlite::{Lock, LockHolder, LockOptions};

use crate::config::seconds;
use crate::node::NativeNode;
use crate::operation::{Cancel, OnCancel, start};
use crate::outcome::{Success, given};
use crate::runtime::runtime;

/// Resolves to a `NativeLock`, or to null if the lock is held and `wait` is false.
#[napi]
pub fn take_lock<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    ttl: Option<f64>,
    timeout: Option<f64>,
    wait: bool,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let node = node.node.clone();
    start(env, false, cancel, OnCancel::Abandon, async move {
        let (ttl, timeout) = (seconds("ttl", ttl)?, seconds("timeout", timeout)?);
        let lock = match wait {
            true => Some(node.lock(&name, LockOptions { ttl, timeout }).await?),
            false => node.try_lock(&name, LockOptions { ttl, timeout }).await?,
        };
        Ok(lock.map_or(Success::Done, lock_success))
    })
}

/// Returns a `LockHolder` of `ts/lock.ts`, or null.
#[napi]
pub fn lock_holder<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let node = node.node.clone();
    let work = async move { node.lock_holder(&name).await.map(holder_success) };
    start(env, false, cancel, OnCancel::Abandon, work)
}

/// Resolves once the holder's token differs from `known`.
#[napi]
pub fn next_lock_holder<'e>(
    env: &'e Env,
    node: &NativeNode,
    name: String,
    known: Option<f64>,
    cancel: Cancel<'_>,
) -> Result<Object<'e>> {
    let (node, known) = (node.node.clone(), known.map(|token| token as u64));
    let work = async move { node.next_lock_holder(&name, known).await.map(holder_success) };
    start(env, false, cancel, OnCancel::Abandon, work)
}

fn lock_success(lock: Lock) -> Success {
    Success::custom(move |env, _| given(env, NativeLock { lock }))
}

fn holder_success(holder: Option<LockHolder>) -> Success {
    let Some(holder) = holder else { return Success::Done };
    Success::custom(move |env, _| {
        let mut h = Object::new(env)?;
        h.set("nodeId", holder.node_id)?;
        h.set("token", holder.token as f64)?;
        given(env, h)
    })
}

/// The native side of a lock. When garbage collected, it is released.
#[napi]
pub struct NativeLock {
    pub(crate) lock: Lock,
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

    /// Calls `callback` once it is no longer held. That does not keep the process alive.
    #[napi]
    pub fn when_lost(&self, callback: Function<'_, (), ()>) -> Result<()> {
        let wake = callback
            .build_threadsafe_function::<()>()
            .weak::<true>()
            .callee_handled::<false>()
            .build()?;
        let lost = self.lock.lost();
        runtime().map_err(|e| Error::from_reason(e.to_string()))?.spawn(async move {
            lost.await;
            wake.call((), ThreadsafeFunctionCallMode::NonBlocking);
        });
        Ok(())
    }

    #[napi]
    pub fn release<'e>(&self, env: &'e Env) -> Result<Object<'e>> {
        let released = self.lock.release();
        let work = async move { released.await.map(|()| Success::Done) };
        start(env, false, None, OnCancel::Detach, work)
    }
}
