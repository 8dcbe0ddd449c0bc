//! [`Eager`]: a future that continues on the thread that wakes it.
//!
//! A commit passes through about ten tasks on each node. Tokio wakes one or two workers whenever a
//! task is woken from another thread or wakes several others, and that costs more than the work of
//! most of these tasks. So a thread that has time to spare can [run](run_woken) them itself.
//!
//! Such a future must not block, because it may be on the log thread or on the application's.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::runtime::Handle;

use crate::boxed::{Boxed, boxed};
use crate::sync::{Condvar, Mutex};

/// After this many polls, a thread leaves the remaining futures to their owners.
const MAX_POLLS: usize = 64;

thread_local! {
    /// The futures that this thread has woken. `None` outside [`run_woken`].
    static WOKEN: RefCell<Option<VecDeque<Arc<Shared>>>> = const { RefCell::new(None) };
}

/// The task that awaits this is its **owner**, and polls the future whenever no other thread does.
/// The owner also gets a panic, wherever that happens. Once this is dropped, so is the future.
pub struct Eager(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// A thread has finished a poll.
    polled: Condvar,
    runtime: Handle,
}

struct State {
    stage: Stage,
    is_woken: bool,
    owner: Option<Waker>,
}

enum Stage {
    Idle(Boxed<'static, ()>),
    /// Some thread is polling the future.
    Running,
    Ended(std::thread::Result<()>),
}

/// Calls `work`, and then polls the eager futures that it has woken, and those that they wake.
/// Within another such call, that is left to the outer one.
///
/// `work` must not block, and the caller must hold no lock.
pub fn run_woken<T>(work: impl FnOnce() -> T) -> T {
    // A thread that is ending, and so running destructors, can no longer enter a runtime.
    let is_ending = || Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed());
    let is_outermost = WOKEN.try_with(|woken| woken.borrow().is_none()).unwrap_or(false);
    if !is_outermost || is_ending() {
        return work();
    }
    WOKEN.set(Some(VecDeque::new()));
    let _scope = Scope;
    let result = work();
    for _ in 0..MAX_POLLS {
        let next = WOKEN.with_borrow_mut(|woken| woken.as_mut()?.pop_front());
        let Some(shared) = next else { break };
        shared.run();
    }
    result
}

/// Ends a [`run_woken`], also after a panic.
struct Scope;

impl Drop for Scope {
    fn drop(&mut self) {
        for shared in WOKEN.take().into_iter().flatten() {
            shared.wake_owner();
        }
    }
}

impl Eager {
    /// `future` uses the timers and sockets of the caller's runtime, whose task must own the result.
    pub fn new(future: impl Future<Output = ()> + Send + 'static) -> Eager {
        let state = State { stage: Stage::Idle(boxed(future)), is_woken: true, owner: None };
        let runtime = Handle::current();
        Eager(Arc::new(Shared { state: Mutex::new(state), polled: Condvar::new(), runtime }))
    }
}

impl Future for Eager {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.0.state.lock().owner = Some(cx.waker().clone());
        run_woken(|| self.0.run());
        let mut state = self.0.state.lock();
        let Stage::Ended(result) = &mut state.stage else { return Poll::Pending };
        let result = std::mem::replace(result, Ok(()));
        drop(state);
        match result {
            Ok(()) => Poll::Ready(()),
            Err(panic) => resume_unwind(panic),
        }
    }
}

impl Drop for Eager {
    /// The runtime may be shutting down, after which the future's timers would panic. So this waits
    /// until no other thread uses them.
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        self.0.polled.wait_while(&mut state, |state| matches!(state.stage, Stage::Running));
        let stage = std::mem::replace(&mut state.stage, Stage::Ended(Ok(())));
        let owner = state.owner.take();
        // The future may wake itself while it is dropped.
        drop(state);
        drop((stage, owner));
    }
}

impl Shared {
    /// Polls the future, unless another thread does or has done so since it was woken.
    fn run(self: &Arc<Self>) {
        let Some(mut future) = self.take_if_woken() else { return };
        let _runtime = self.runtime.enter();
        let waker = Waker::from(self.clone());
        let poll = move || {
            let is_pending = future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending();
            is_pending.then_some(future)
        };
        let stage = match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Some(future)) => Stage::Idle(future),
            ended => Stage::Ended(ended.map(drop)),
        };

        let has_ended = matches!(stage, Stage::Ended(_));
        let mut state = self.state.lock();
        state.stage = stage;
        let was_woken = state.is_woken;
        drop(state);
        self.polled.notify_all();
        if has_ended {
            self.wake_owner();
        } else if was_woken {
            self.schedule();
        }
    }

    fn take_if_woken(&self) -> Option<Boxed<'static, ()>> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut state.stage, Stage::Running) {
            Stage::Idle(future) if state.is_woken => {
                state.is_woken = false;
                Some(future)
            }
            stage => {
                state.stage = stage;
                None
            }
        }
    }

    /// Makes sure that some thread will call [`Shared::run`].
    fn schedule(self: &Arc<Self>) {
        let push = |woken: &RefCell<Option<VecDeque<Arc<Shared>>>>| {
            let mut woken = woken.borrow_mut();
            let woken = woken.as_mut()?;
            if !woken.back().is_some_and(|last| Arc::ptr_eq(last, self)) {
                woken.push_back(self.clone());
            }
            Some(())
        };
        if WOKEN.try_with(push).ok().flatten().is_none() {
            self.wake_owner();
        }
    }

    fn wake_owner(&self) {
        let owner = self.state.lock().owner.take();
        if let Some(owner) = owner {
            owner.wake();
        }
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    /// It is scheduled even if it was woken before, because the thread that did so may be delayed.
    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.is_woken = true;
        // A thread that is polling schedules it afterwards.
        let is_idle = matches!(state.stage, Stage::Idle(_));
        drop(state);
        if is_idle {
            self.schedule();
        }
    }
}

#[cfg(test)]
#[path = "eager_tests.rs"]
mod tests;
