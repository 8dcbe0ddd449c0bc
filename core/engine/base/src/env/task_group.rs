//! [`TaskGroup`]: short [eager](super::Eager) tasks that share one owner.
//!
//! A task with an owner of its own would wake a worker of the runtime twice: when it starts, and
//! when it ends.

use std::future::{pending, poll_fn};
use std::panic::AssertUnwindSafe;
use std::task::Poll;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc;

use super::{Eager, spawn};
use crate::boxed::{Boxed, boxed};

/// Clones share the group. Its tasks take turns, continue after it is dropped, and end with the
/// runtime.
#[derive(Clone)]
pub struct TaskGroup(mpsc::UnboundedSender<Boxed<'static, ()>>);

impl TaskGroup {
    /// Starts an empty group on the current runtime.
    pub fn start() -> TaskGroup {
        let (sender, mut new_tasks) = mpsc::unbounded_channel();
        let mut tasks = FuturesUnordered::new();
        // `FuturesUnordered` wakes itself whenever it has polled all its futures. With one that is
        // never woken, a single task costs no second poll.
        tasks.push(boxed(pending::<()>()));
        spawn(Eager::new(poll_fn(move |cx| {
            let is_closed = loop {
                match new_tasks.poll_recv(cx) {
                    Poll::Ready(Some(task)) => tasks.push(task),
                    Poll::Ready(None) => break true,
                    Poll::Pending => break false,
                }
            };
            while tasks.poll_next_unpin(cx) == Poll::Ready(Some(())) {}
            if is_closed && tasks.len() == 1 { Poll::Ready(()) } else { Poll::Pending }
        })));
        TaskGroup(sender)
    }

    /// Starts `task`. A panic ends only that task.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        _ = self.0.send(boxed(AssertUnwindSafe(task).catch_unwind().map(drop)));
    }
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Handle;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn tasks_outlive_a_panic_and_their_group_and_then_nothing_is_left() {
        let group = TaskGroup::start();
        let (wake, woken) = oneshot::channel();
        let (done, is_done) = oneshot::channel();
        group.spawn(async { panic!("in this test") });
        group.spawn(async move { done.send(woken.await).unwrap() });
        drop(group);
        tokio::task::yield_now().await;
        wake.send(7).unwrap();
        assert_eq!(is_done.await, Ok(Ok(7)));
        while Handle::current().metrics().num_alive_tasks() > 0 {
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn tasks_end_with_the_runtime() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let group = runtime.block_on(async { TaskGroup::start() });
        let spawn = || {
            let (held, watch) = oneshot::channel::<()>();
            group.spawn(async move {
                let _held = held;
                std::future::pending().await
            });
            watch
        };
        let polled = spawn();
        runtime.block_on(tokio::task::yield_now());
        let waiting = spawn();
        drop(runtime);
        for mut watch in [polled, waiting, spawn()] {
            assert_eq!(watch.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        }
    }
}
