//! [`TaskGroup`]: runs closely cooperating tasks as one tokio task.
//!
//! When a task wakes two others or is woken from outside, tokio wakes another worker thread. That
//! costs more than all of Raft's work for an entry. In a group, a woken task runs next on the same
//! thread, and an outside thread can run the tasks that it wakes ([`TaskGroup::help`]).

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::runtime::Handle;

use crate::boxed::{Boxed, boxed};
use crate::sync::{Condvar, Mutex, MutexGuard};

/// Polling rounds before the group yields its thread.
const ROUNDS: usize = 8;

thread_local! {
    static CURRENT: RefCell<Option<TaskGroup>> = const { RefCell::new(None) };
}

type Tasks = FuturesUnordered<Boxed<'static, ()>>;

/// Clones share the group. Tasks stop with the runtime, and must not panic or block for long.
#[derive(Clone)]
pub struct TaskGroup(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// A thread has stopped running the tasks.
    returned: Condvar,
    runtime: Handle,
}

#[derive(Default)]
struct State {
    /// None while a thread runs them.
    tasks: Option<Tasks>,
    /// Tasks spawned since the last poll.
    new: Vec<Boxed<'static, ()>>,
    is_woken: bool,
    /// Threads that are about to run the tasks, which makes a wake-up unnecessary.
    helpers: usize,
    /// Whether a [`Driver`] exists, and its waker.
    has_driver: bool,
    driver: Option<Waker>,
    /// The runtime has ended.
    has_ended: bool,
}

impl TaskGroup {
    /// Creates an empty group on the current runtime.
    pub fn new() -> TaskGroup {
        let state = Mutex::new(State { tasks: Some(Tasks::new()), ..State::default() });
        TaskGroup(Arc::new(Shared { state, returned: Condvar::new(), runtime: Handle::current() }))
    }

    /// The group of the calling task, or of the enclosing [`TaskGroup::scope`].
    pub fn current() -> Option<TaskGroup> {
        CURRENT.with_borrow(Option::clone)
    }

    /// Awaits `work`, for which this is the current group.
    pub async fn scope<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|cx| {
            let _current = Current::enter(self);
            work.as_mut().poll(cx)
        })
        .await
    }

    /// Starts `task`.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut state = self.0.state.lock();
        if state.has_ended {
            return;
        }
        state.new.push(boxed(task));
        let has_driver = std::mem::replace(&mut state.has_driver, true);
        wake(state);
        if !has_driver {
            self.0.runtime.spawn(Driver(Some(self.clone())));
        }
    }

    /// Calls `notify`, then runs the tasks that it woke on this thread, unless another thread is
    /// running them. The caller must hold no lock and be able to spare the time.
    pub fn help<T>(&self, notify: impl FnOnce() -> T) -> T {
        // A thread that is ending, and so running destructors, can no longer enter the runtime.
        let has_no_context =
            Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed());
        if has_no_context || CURRENT.try_with(|_| ()).is_err() {
            return notify();
        }
        self.0.state.lock().helpers += 1;
        let _helper = Helper(self);
        notify()
    }

    fn run(&self) {
        let mut state = self.0.state.lock();
        // Without a driver, nobody would remove the waker that polling stores.
        if !state.is_woken || state.has_ended || !state.has_driver {
            return;
        }
        let Some(tasks) = state.tasks.take() else { return };
        drop(state);
        let mut running = Running { shared: &self.0, tasks: Some(tasks) };
        let Some(tasks) = &mut running.tasks else { return };
        let _current = Current::enter(self);
        let waker = Waker::from(self.0.clone());
        let mut cx = Context::from_waker(&waker);
        for _ in 0..ROUNDS {
            let mut state = self.0.state.lock();
            if !std::mem::take(&mut state.is_woken) {
                return;
            }
            tasks.extend(state.new.drain(..));
            drop(state);
            while tasks.poll_next_unpin(&mut cx) == Poll::Ready(Some(())) {}
        }
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        wake(self.state.lock());
    }
}

/// Ensures that some thread will poll the tasks.
fn wake(mut state: MutexGuard<'_, State>) {
    state.is_woken = true;
    let will_be_polled = state.tasks.is_none() || state.helpers > 0;
    let driver = state.driver.take_if(|_| !will_be_polled);
    drop(state);
    if let Some(driver) = driver {
        driver.wake();
    }
}

/// A thread that has promised to run the tasks.
struct Helper<'a>(&'a TaskGroup);

impl Drop for Helper<'_> {
    fn drop(&mut self) {
        let shared = &self.0.0;
        shared.state.lock().helpers -= 1;
        let _runtime = shared.runtime.enter();
        self.0.run();
    }
}

/// Holds the tasks while a thread polls them.
struct Running<'a> {
    shared: &'a Shared,
    tasks: Option<Tasks>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let is_empty = self.tasks.as_ref().is_some_and(Tasks::is_empty);
        let mut state = self.shared.state.lock();
        state.tasks = self.tasks.take();
        self.shared.returned.notify_all();
        if state.is_woken || is_empty {
            wake(state);
        }
    }
}

/// Makes a group the current one while it lives.
struct Current(Option<TaskGroup>);

impl Current {
    fn enter(group: &TaskGroup) -> Current {
        Current(CURRENT.replace(Some(group.clone())))
    }
}

impl Drop for Current {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// The tokio task that polls a group when no helper does. Exits when the group is empty.
struct Driver(Option<TaskGroup>);

impl Future for Driver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Some(group) = &self.0 else { return Poll::Ready(()) };
        group.run();
        let mut state = group.0.state.lock();
        if state.new.is_empty() && state.tasks.as_ref().is_some_and(Tasks::is_empty) {
            state.has_driver = false;
            // The stored wakers form a cycle that would leak the group and the runtime's
            // descriptors.
            let _wakers = (state.tasks.replace(Tasks::new()), state.driver.take());
            drop(state);
            self.0 = None;
            return Poll::Ready(());
        }
        state.driver = Some(cx.waker().clone());
        if state.is_woken {
            wake(state);
        }
        Poll::Pending
    }
}

impl Drop for Driver {
    /// The runtime is shutting down. Drop the tasks now: using its timers or sockets later would
    /// panic.
    fn drop(&mut self) {
        let Some(TaskGroup(shared)) = &self.0 else { return };
        let mut state = shared.state.lock();
        state.has_ended = true;
        shared.returned.wait_while(&mut state, |state| state.tasks.is_none());
        // Dropped without the lock: they wake each other.
        let new = std::mem::take(&mut state.new);
        let _all = (state.tasks.replace(Tasks::new()), new, state.driver.take());
        drop(state);
    }
}

#[cfg(test)]
#[path = "task_group_tests.rs"]
mod tests;
