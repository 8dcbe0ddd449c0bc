//! [`Throttle`]: keeps one of the runtime's worker threads free for Raft.
//!
//! tokio has no priorities, so a heartbeat would wait for every runnable connection. Here a
//! connection needs a permit for each poll, and waits for it outside tokio's run queues.
//!
//! A second runtime would not isolate Raft: a forwarded request opens connections to peers on the
//! caller's runtime, and Raft then shares them.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::runtime::Handle;
use tokio::sync::Semaphore;

pub struct Throttle(Semaphore);

impl Throttle {
    pub fn for_current_runtime() -> Throttle {
        let workers = Handle::current().metrics().num_workers();
        Throttle(Semaphore::new(workers.max(2) - 1))
    }

    /// Runs `future`, which holds a permit while it computes but not while it waits.
    pub async fn run(&self, future: impl Future<Output = ()>) {
        let mut future = pin!(future);
        loop {
            let permit = match self.0.try_acquire() {
                Ok(permit) => Ok(permit),
                Err(_) => self.0.acquire().await,
            };
            if poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx).is_ready())).await {
                return;
            }
            drop(permit);
            // Suspends until `future` wakes the task.
            let mut next = Poll::Pending;
            poll_fn(|_| std::mem::replace(&mut next, Poll::Ready(()))).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use tokio::sync::Barrier;
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn all_tasks_may_wait_but_one_worker_stays_free() {
        let shared =
            Arc::new((Throttle::for_current_runtime(), Barrier::new(20), AtomicUsize::new(0)));
        let mut tasks = JoinSet::new();
        for _ in 0..20 {
            let shared = shared.clone();
            tasks.spawn(async move {
                let (throttle, barrier, running) = &*shared;
                let work = async {
                    barrier.wait().await;
                    assert!(running.fetch_add(1, Ordering::SeqCst) < 2);
                    std::thread::sleep(Duration::from_millis(10));
                    running.fetch_sub(1, Ordering::SeqCst);
                };
                throttle.run(work).await;
            });
        }
        tokio::time::timeout(Duration::from_secs(60), tasks.join_all()).await.unwrap();
    }
}
