//! [`Call`]: runs one call on the core and returns its outcome to the event loop.

use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;

use napi::bindgen_prelude::{ClassInstance, ToNapiValue};
use napi::{Env, JsValue, sys};
use napi_derive::napi;
use quorumlite::Result;
use tokio::sync::Notify;

use crate::outcome::{Lazy, outcome, panicked};
use crate::runtime::runtime;

/// Cancels one call that has an `AbortSignal`.
#[napi]
pub struct Cancellation {
    notify: Arc<Notify>,
}

#[napi]
impl Cancellation {
    /// For one call.
    #[napi(constructor)]
    pub fn new() -> Self {
        Cancellation { notify: Arc::new(Notify::new()) }
    }

    /// The promise resolves soon, and no longer keeps the process alive.
    #[napi]
    pub fn cancel(&self) {
        self.notify.notify_one();
    }
}

/// A [`Cancellation`], if the call has one.
pub(crate) type Cancel<'a> = Option<ClassInstance<'a, Cancellation>>;

/// A value that can be sent to the event loop's thread and converted there.
pub trait Reply: ToNapiValue + Send + 'static {}
impl<T: ToNapiValue + Send + 'static> Reply for T {}

/// JavaScript receives an [`outcome`], or a promise of one. The work starts when this is returned.
/// `T` is the type of its value, for `ts/generated/native.ts`.
pub enum Call<T = ()> {
    Ended(Lazy, PhantomData<T>),
    Pending {
        work: Pin<Box<dyn Future<Output = Lazy> + Send>>,
        cancelled: Option<Arc<Notify>>,
        is_abandoned: bool,
    },
}

impl<T: Reply> Call<T> {
    /// Runs `work` on this thread.
    pub(crate) fn now(work: impl FnOnce() -> Result<T>) -> Self {
        let ended = catch_unwind(AssertUnwindSafe(work)).map_or_else(|_| panicked(), outcome);
        Call::Ended(ended, PhantomData)
    }

    /// Runs `work` on this thread. Returns `None` if it has no result, for whatever reason.
    pub(crate) fn try_now(work: impl FnOnce() -> Option<T>) -> Option<Self> {
        let value = catch_unwind(AssertUnwindSafe(work)).ok()??;
        Some(Call::Ended(outcome(Ok(value)), PhantomData))
    }

    /// If the call is cancelled, `work` continues in the background, as a write must.
    pub(crate) fn detached(
        cancel: Cancel<'_>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Self {
        Call::pending(cancel, false, work)
    }

    /// If the call is cancelled, `work` is dropped: a read stops, and `open` closes its node.
    pub(crate) fn abandoned(
        cancel: Cancel<'_>,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Self {
        Call::pending(cancel, true, work)
    }

    /// A call that can neither fail nor be cancelled.
    pub(crate) fn finishing(work: impl Future<Output = T> + Send + 'static) -> Self {
        Call::detached(None, async move { Ok(work.await) })
    }

    fn pending(
        cancel: Cancel<'_>,
        is_abandoned: bool,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Self {
        let work = Box::pin(async move { outcome(work.await) });
        Call::Pending { work, cancelled: cancel.map(|cancel| cancel.notify.clone()), is_abandoned }
    }
}

impl<T> ToNapiValue for Call<T> {
    unsafe fn to_napi_value(raw: sys::napi_env, call: Self) -> napi::Result<sys::napi_value> {
        let env = Env::from_raw(raw);
        let (work, cancelled, is_abandoned) = match call {
            Call::Ended(ended, _) => return Ok(ended.build(&env)?.raw()),
            Call::Pending { work, cancelled, is_abandoned } => (work, cancelled, is_abandoned),
        };
        let runtime = match runtime() {
            Ok(runtime) => runtime,
            Err(error) => return Ok(outcome::<()>(Err(error)).build(&env)?.raw()),
        };
        let (deferred, promise) = env.create_deferred()?;
        runtime.spawn(async move {
            // A separate task survives cancellation and contains panics.
            let mut task = tokio::spawn(work);
            let ended = tokio::select! {
                ended = &mut task => ended.unwrap_or_else(|_| panicked()),
                Some(()) = notified(cancelled) => {
                    if is_abandoned {
                        task.abort();
                    }
                    Lazy::object(|_| Ok(()))
                }
            };
            // The resolver runs on the event loop's thread, unless that has ended.
            deferred.resolve(move |_: Env| Ok(ended));
        });
        Ok(promise.raw())
    }
}

/// Blocks on `work`. The core never needs the event loop, so this cannot deadlock.
pub(crate) fn block<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    runtime()?.block_on(work)
}

/// Returns `None` at once if the call cannot be cancelled.
async fn notified(cancelled: Option<Arc<Notify>>) -> Option<()> {
    cancelled?.notified().await;
    Some(())
}
