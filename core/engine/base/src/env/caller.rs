//! Lets a synchronous caller run a call of the asynchronous API on its own thread.
//!
//! [`block_on`] polls the call. The call's waits park the thread, and its SQL [runs](run) there
//! instead of on a worker. So each call is written once, for both kinds of caller.
//!
//! The call is recognized by its waker. Other futures that the thread polls meanwhile, such as
//! [eager](super::Eager) ones, have another, and must not block.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::task::coop::unconstrained;

use super::park::Parker;
use crate::error::{Error, ErrorCode, Result};

/// Returns whether the caller has given up, as after Ctrl-C. It is called about 20 times a second on
/// the caller's thread, and may make calls of its own.
pub type ShouldStop = fn() -> bool;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

thread_local! {
    /// The innermost [`block_on`] of this thread.
    static CALLER: Cell<Option<Caller>> = const { Cell::new(None) };
    /// That of the last call, if no waker refers to it any more.
    static SPARE_PARKER: Cell<Option<Arc<Parker>>> = const { Cell::new(None) };
}

#[derive(Clone, Copy)]
struct Caller {
    /// Only compared.
    waker: *const (),
    should_stop: Option<ShouldStop>,
    has_stopped: bool,
}

/// Restores the outer caller, also after a panic.
struct Restore(Option<Caller>);

impl Drop for Restore {
    fn drop(&mut self) {
        CALLER.set(self.0);
    }
}

/// Runs `call` on this thread, which must be in the context of a runtime and not one of its workers.
///
/// Once `should_stop` has returned true, a running statement fails with `CANCELLED`, and the next
/// wait ends the call with `None`.
pub fn block_on<T>(call: impl Future<Output = T>, should_stop: Option<ShouldStop>) -> Option<T> {
    let parker = SPARE_PARKER.try_with(Cell::take).ok().flatten().unwrap_or_default();
    let value = poll_to_end(call, &parker, should_stop);
    if Arc::strong_count(&parker) == 1 {
        _ = SPARE_PARKER.try_with(|spare| spare.set(Some(parker)));
    }
    value
}

fn poll_to_end<T>(
    call: impl Future<Output = T>,
    parker: &Arc<Parker>,
    should_stop: Option<ShouldStop>,
) -> Option<T> {
    let waker = Waker::from(parker.clone());
    let caller = Caller { waker: waker.data(), should_stop, has_stopped: false };
    let _restore = Restore(CALLER.replace(Some(caller)));
    let mut call = pin!(unconstrained(call));
    let mut next_check = None;
    loop {
        if let Poll::Ready(value) = call.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(value);
        }
        if has_stopped() || next_check.take_if(|at| *at <= super::now()).is_some() && check() {
            return None;
        }
        if should_stop.is_some() && next_check.is_none() {
            next_check = Some(super::now() + CHECK_INTERVAL);
        }
        parker.park(next_check);
    }
}

/// Blocks on `future` within blocking work. Returns `None` if this thread's caller has given up.
pub fn wait<T>(future: impl Future<Output = T>) -> Option<T> {
    if has_stopped() {
        return None;
    }
    let value = block_on(future, CALLER.get().and_then(|caller| caller.should_stop));
    if value.is_none() {
        CALLER.set(CALLER.get().map(|caller| Caller { has_stopped: true, ..caller }));
    }
    value
}

/// Whether the future that awaits this is the call of a [`block_on`], and so may block.
pub async fn may_block() -> bool {
    let is_own = |waker: &Waker| CALLER.get().is_some_and(|caller| caller.waker == waker.data());
    poll_fn(|context| Poll::Ready(is_own(context.waker()))).await
}

/// Runs `work` on this thread if that [`may_block`], and otherwise [on a worker](super::blocking()).
pub async fn run<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    if may_block().await { work() } else { super::blocking(work).await }
}

/// Whether long work on this thread must call [`check`] now and then.
pub fn can_stop() -> bool {
    CALLER.get().is_some_and(|caller| caller.should_stop.is_some())
}

/// Asks whether this thread's caller has given up. That runs application code.
pub fn check() -> bool {
    let Some(caller @ Caller { should_stop: Some(should_stop), .. }) = CALLER.get() else {
        return false;
    };
    // The calls that `should_stop` makes are not this caller's.
    let mut restore = Restore(CALLER.take());
    let has_stopped = caller.has_stopped || should_stop();
    restore.0 = Some(Caller { has_stopped, ..caller });
    has_stopped
}

/// Whether an earlier [`check`] has returned true.
pub fn has_stopped() -> bool {
    CALLER.get().is_some_and(|caller| caller.has_stopped)
}

/// The error of work that has ended because of [`check`].
pub fn stopped() -> Error {
    Error::new(ErrorCode::Cancelled, "the call was interrupted by its caller")
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::thread;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_the_call_of_a_blocked_thread_runs_there() {
        let here = thread::current().id();
        let runner = || run(|| Ok(thread::current().id()));
        assert_eq!(block_on(runner(), None).unwrap().unwrap(), here);
        assert_ne!(runner().await.unwrap(), here);
        let with_another_waker = async { may_block().now_or_never() };
        assert_eq!(block_on(with_another_waker, None), Some(Some(false)));
    }

    #[test]
    fn a_caller_that_gives_up_ends_its_waits() {
        assert_eq!(block_on(pending::<()>(), Some(|| true)), None);
        let within_work = async { (wait(pending::<()>()), has_stopped()) };
        assert_eq!(block_on(within_work, Some(|| true)), Some((None, true)));
        assert!(!has_stopped());
    }

    #[test]
    fn the_check_may_make_a_call_of_its_own() {
        let should_stop = || block_on(async { !can_stop() && may_block().await }, None).unwrap();
        assert_eq!(block_on(pending::<()>(), Some(should_stop)), None);
    }
}
