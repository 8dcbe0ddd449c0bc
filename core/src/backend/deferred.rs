//! [`Deferred`]: starts tasks that most often turn out to be needless.
//!
//! Each transaction has a task that enforces its timeouts. Starting that wakes another thread, which
//! costs more than a short transaction.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quorumlite_base::env::{self, Spawner};
use quorumlite_base::sync::Mutex;

/// The longest delay of a task.
const DELAY: Duration = Duration::from_millis(5);

/// Holds the waiting tasks, or `None` while nothing would start them.
#[derive(Default)]
pub(crate) struct Deferred(Mutex<Option<Vec<Task>>>);

type Task = Weak<dyn Start>;

pub(crate) trait Start: Send + Sync {
    /// Spawns the task, unless that is needless by now. It must not block.
    fn start(self: Arc<Self>);
}

impl Deferred {
    /// Starts `task` on `runtime` soon, unless it is gone by then.
    pub(crate) fn add(self: &Arc<Self>, runtime: &Spawner, task: Task) {
        let mut tasks = self.0.lock();
        let is_first = tasks.is_none();
        tasks.get_or_insert_default().push(task);
        drop(tasks);
        if is_first {
            runtime.spawn(self.clone().start_waiting());
        }
    }

    async fn start_waiting(self: Arc<Self>) {
        loop {
            env::sleep(DELAY).await;
            let Some(tasks) = self.take() else { return };
            for task in tasks.iter().filter_map(Weak::upgrade) {
                task.start();
            }
        }
    }

    fn take(&self) -> Option<Vec<Task>> {
        let mut tasks = self.0.lock();
        tasks.take_if(|tasks| tasks.is_empty());
        tasks.as_mut().map(std::mem::take)
    }
}
