//! Runs one call on the core and returns its outcome to the event loop. Cancellation stops a read;
//! a write always runs to completion.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use napi::bindgen_prelude::{ClassInstance, Object};
use napi::{Env, Result};
use napi_derive::napi;
use quorumlite::driver;
use tokio::sync::Notify;

use crate::outcome::{Completion, Failure, Outcome, Success};
use crate::runtime::runtime;

/// How long one poll of a synchronous call waits for a reply from another process.
pub(crate) const BLOCKING_LIMIT: Duration = Duration::from_millis(20);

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

/// The effect of cancellation on the call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnCancel {
    /// The call continues in the background.
    Detach,
    /// The call is dropped: a read stops, and `open` closes what it has opened.
    Abandon,
}

/// Starts `work`; the promise resolves to its outcome.
pub(crate) fn start<'e, F>(
    env: &'e Env,
    bigint: bool,
    cancel: Cancel<'_>,
    on_cancel: OnCancel,
    work: F,
) -> Result<Object<'e>>
where
    F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
{
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(e) => return ended(env, e),
    };
    let cancelled = cancel.map(|c| c.notify.clone());
    let (deferred, promise) = env.create_deferred()?;
    runtime.spawn(async move {
        // A separate task survives cancellation and contains panics.
        let mut call = tokio::spawn(work);
        let waiting = async {
            match (&mut call).await {
                Ok(Ok(success)) => Completion::Success(Box::new(success)),
                Ok(Err(e)) => Completion::Failure(e.into()),
                Err(_) => Completion::Failure(Failure::Panic),
            }
        };
        let completion = match cancelled {
            None => waiting.await,
            Some(cancelled) => {
                tokio::select! {
                    completion = waiting => completion,
                    () = cancelled.notified() => Completion::Cancelled,
                }
            }
        };
        if matches!(completion, Completion::Cancelled) && on_cancel == OnCancel::Abandon {
            call.abort();
        }
        let outcome = Outcome { completion, bigint };
        // The resolver runs on the event loop's thread, unless that has ended.
        deferred.resolve(move |_: Env| Ok(outcome));
    });
    Ok(promise)
}

/// Calls the core on this thread and catches panics.
pub(crate) fn guarded<T>(call: impl FnOnce() -> quorumlite::Result<T>) -> Blocked<T> {
    Ok(catch_unwind(AssertUnwindSafe(call)).map_err(|_| Failure::Panic)??)
}

/// The result of a blocking call.
pub(crate) type Blocked<T> = std::result::Result<T, Failure>;

/// Blocks on `work`. The core never needs the event loop, so this cannot deadlock.
pub(crate) fn block<T>(work: impl Future<Output = quorumlite::Result<T>>) -> Blocked<T> {
    let mut work = pin!(work);
    let polls = poll_fn(|context| driver::blocking(BLOCKING_LIMIT, || work.as_mut().poll(context)));
    guarded(|| runtime()?.block_on(polls))
}

/// Like [`start`], but blocks and returns the outcome itself.
pub(crate) fn wait<'e>(
    env: &'e Env,
    work: impl Future<Output = quorumlite::Result<Success>>,
) -> Result<Object<'e>> {
    outcome(env, false, block(work))
}

/// The outcome of a call that has ended on this thread.
pub(crate) fn outcome(env: &Env, bigint: bool, result: Blocked<Success>) -> Result<Object<'_>> {
    let completion = result.map_or_else(Completion::Failure, |s| Completion::Success(Box::new(s)));
    Outcome { completion, bigint }.into_object(env)
}

/// An outcome that needs no waiting.
pub(crate) fn ended<'e>(env: &'e Env, failure: impl Into<Failure>) -> Result<Object<'e>> {
    Outcome { completion: Completion::Failure(failure.into()), bigint: false }.into_object(env)
}
