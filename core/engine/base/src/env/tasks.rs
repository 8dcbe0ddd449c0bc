//! Starts tasks. They are boxed, because tokio would otherwise be compiled again for the type of
//! each one.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinHandle;
use tokio_util::task::TaskTracker;

use crate::boxed::boxed;

/// Starts `task` on the runtime of the caller.
#[inline]
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}

/// Like [`spawn`], and registers the task with `tracker`.
#[inline]
pub fn spawn_tracked<T: Send + 'static>(
    tracker: &TaskTracker,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tracker.spawn(boxed(task))
}

/// A handle to a node's runtime, for callers outside any runtime.
#[derive(Debug, Clone)]
pub struct Spawner(Handle);

impl Spawner {
    /// The runtime of the caller.
    pub fn current() -> Spawner {
        Spawner(Handle::current())
    }

    /// Runs `work` in that runtime's context, where it can create timers and tasks.
    pub fn in_context<T>(&self, work: impl FnOnce() -> T) -> T {
        let _context = self.0.enter();
        work()
    }

    /// Whether that runtime has no worker threads.
    pub fn is_single_threaded(&self) -> bool {
        self.0.runtime_flavor() == RuntimeFlavor::CurrentThread
    }

    /// Whether blocking the caller may stop all tasks of that runtime.
    pub fn may_need_this_thread(&self) -> bool {
        match self.0.runtime_flavor() {
            RuntimeFlavor::CurrentThread => Handle::try_current().is_ok(),
            _ => self.0.metrics().num_workers() == 1 && tokio::task::try_id().is_some(),
        }
    }

    /// Spawns `task` on that runtime.
    #[inline]
    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.0.spawn(boxed(task))
    }
}
