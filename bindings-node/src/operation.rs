//! [`Call`]: runs one call on the core and returns its outcome to the event loop.
//!
//! A call is polled once on the loop's thread. Quick queries, and short statements that hold the
//! write lock, complete there. Only a call that has to wait moves to the runtime and gets a promise.

use std::future::poll_fn;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use napi::bindgen_prelude::{ClassInstance, ToNapiValue};
use napi::{Env, JsValue, sys};
use napi_derive::napi;
use quorumlite::Result;
use quorumlite_ffi::block_on;
use tokio::sync::Notify;

use crate::budget;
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

/// A call's future without its type. An `async` block around it would double its size.
pub trait PollOutcome: Send {
    fn poll_outcome(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Lazy>;
}

impl<T: Reply, F: Future<Output = Result<T>> + Send> PollOutcome for F {
    fn poll_outcome(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Lazy> {
        self.poll(context).map(outcome)
    }
}

type Work = Pin<Box<dyn PollOutcome>>;

/// JavaScript receives an [`outcome`], or a promise of one. The work starts when this is returned.
/// `T` is the type of its value, for `ts/generated/native.ts`.
pub enum Call<T = ()> {
    Ended(Lazy, PhantomData<T>),
    Pending { work: Work, cancelled: Option<Arc<Notify>>, is_abandoned: bool, may_poll: bool },
}

impl<T: Reply> Call<T> {
    /// Runs `work` on this thread.
    pub(crate) fn now(work: impl FnOnce() -> Result<T>) -> Self {
        let ended = catch_unwind(AssertUnwindSafe(work)).map_or_else(|_| panicked(), outcome);
        Call::Ended(ended, PhantomData)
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

    pub(crate) fn pending(
        cancel: Cancel<'_>,
        is_abandoned: bool,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Self {
        Call::Pending {
            work: Box::pin(work),
            cancelled: cancel.map(|cancel| cancel.notify.clone()),
            is_abandoned,
            // A write runs no SQL in its first poll, but takes its place before later calls.
            may_poll: !is_abandoned || !budget::is_spent(),
        }
    }

    /// For work whose first poll may touch the disk, or take long.
    pub(crate) fn spawned(mut self) -> Self {
        if let Call::Pending { may_poll, .. } = &mut self {
            *may_poll = false;
        }
        self
    }
}

impl<T> ToNapiValue for Call<T> {
    unsafe fn to_napi_value(raw: sys::napi_env, call: Self) -> napi::Result<sys::napi_value> {
        let env = Env::from_raw(raw);
        let (mut work, cancelled, is_abandoned, may_poll) = match call {
            Call::Ended(ended, _) => return ended.build(&env),
            Call::Pending { work, cancelled, is_abandoned, may_poll } => {
                (work, cancelled, is_abandoned, may_poll)
            }
        };
        let runtime = match runtime() {
            Ok(runtime) => runtime,
            Err(error) => return outcome::<()>(Err(error)).build(&env),
        };
        let _context = runtime.enter();
        // A task that takes the work over polls it again, and so registers its own waker.
        let first_poll = || poll(&mut work, &mut Context::from_waker(Waker::noop()));
        let polled = if may_poll { budget::charge(first_poll) } else { Poll::Pending };
        let polled = match polled {
            Poll::Ready(ended) if !budget::is_spent() => return ended.build(&env),
            polled => polled,
        };
        let (deferred, promise) = env.create_deferred()?;
        // The resolver runs from the event loop, unless that has ended.
        let resolve = move |ended: Lazy| {
            deferred.resolve(move |_: Env| {
                budget::renew();
                Ok(ended)
            });
        };
        match polled {
            // This gives the event loop its turn without a switch of threads.
            Poll::Ready(ended) => resolve(ended),
            Poll::Pending => {
                runtime.spawn(async move { resolve(finish(work, cancelled, is_abandoned).await) });
            }
        }
        Ok(promise.raw())
    }
}

/// A panic ends only its call.
fn poll(work: &mut Work, context: &mut Context<'_>) -> Poll<Lazy> {
    catch_unwind(AssertUnwindSafe(|| work.as_mut().poll_outcome(context)))
        .unwrap_or_else(|_| Poll::Ready(panicked()))
}

async fn finish(mut work: Work, cancelled: Option<Arc<Notify>>, is_abandoned: bool) -> Lazy {
    tokio::select! {
        biased;
        ended = poll_fn(|context| poll(&mut work, context)) => return ended,
        Some(()) = notified(cancelled) => {}
    }
    if !is_abandoned {
        tokio::spawn(poll_fn(move |context| poll(&mut work, context)));
    }
    Lazy::value(())
}

/// Runs `work` on this thread. The core never needs the event loop, so this cannot deadlock.
pub(crate) fn block<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let _context = runtime()?.enter();
    block_on(work, None).expect("a call that cannot be stopped has a result")
}

/// Returns `None` at once if the call cannot be cancelled.
async fn notified(cancelled: Option<Arc<Notify>>) -> Option<()> {
    cancelled?.notified().await;
    Some(())
}
