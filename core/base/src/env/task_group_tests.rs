use std::cell::Cell;
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::TaskGroup;

#[tokio::test]
async fn spawned_tasks_inherit_the_group_and_an_empty_group_restarts() {
    let group = TaskGroup::new();
    assert!(TaskGroup::current().is_none());
    for _ in 0..3 {
        let (done, is_done) = oneshot::channel();
        group.spawn(async move {
            TaskGroup::current().unwrap().spawn(async move { done.send(()).unwrap() });
        });
        is_done.await.unwrap();
        while tokio::runtime::Handle::current().metrics().num_alive_tasks() > 0 {
            tokio::task::yield_now().await;
        }
    }
    assert!(group.scope(async { TaskGroup::current().is_some() }).await);
    assert!(TaskGroup::current().is_none());
    assert_eq!(std::sync::Arc::strong_count(&group.0), 1, "it keeps itself alive");
}

#[tokio::test]
async fn the_runtime_runs_the_tasks_that_an_ending_thread_wakes() {
    struct HelpsOnDrop(TaskGroup, Option<oneshot::Sender<()>>);
    impl Drop for HelpsOnDrop {
        fn drop(&mut self) {
            self.0.help(|| drop(self.1.take()));
        }
    }
    thread_local!(static LAST: Cell<Option<HelpsOnDrop>> = const { Cell::new(None) });

    let group = TaskGroup::new();
    let (wake, woken) = oneshot::channel();
    let (done, is_done) = oneshot::channel();
    group.spawn(async move { done.send(woken.await.is_err()).unwrap() });
    let work = move || {
        // Destructors run in reverse order, so this one comes after those that helping needs.
        LAST.set(Some(HelpsOnDrop(group.clone(), Some(wake))));
        group.help(|| {});
    };
    thread::spawn(work).join().unwrap();
    assert_eq!(is_done.await, Ok(true));
}

/// The runtime's only thread waits for the helper, so only the helper can run the tasks.
#[tokio::test]
async fn a_helper_runs_transitively_woken_tasks() {
    let group = TaskGroup::new();
    let (first_tx, first_rx) = oneshot::channel();
    let (second_tx, second_rx) = oneshot::channel();
    let (report, mut reports) = mpsc::unbounded_channel();
    group.spawn(async move { second_tx.send(first_rx.await).unwrap() });
    group.spawn(async move {
        report.send(None).unwrap();
        second_rx.await.unwrap().unwrap();
        report.send(Some(thread::current().id())).unwrap();
        // Timers work on the helper's thread.
        tokio::time::sleep(Duration::from_millis(1)).await;
        report.send(Some(thread::current().id())).unwrap();
    });
    assert_eq!(reports.recv().await, Some(None));
    let helper = thread::spawn(move || group.help(|| first_tx.send(()).unwrap()));
    let id = helper.thread().id();
    helper.join().unwrap();
    assert_eq!(reports.try_recv(), Ok(Some(id)));
    assert_eq!(reports.recv().await, Some(Some(thread::current().id())));
}

#[tokio::test]
async fn a_busy_task_starves_neither_the_helper_nor_the_runtime() {
    let group = TaskGroup::new();
    let (start, starts) = oneshot::channel();
    group.spawn(async move {
        starts.await.unwrap();
        std::future::poll_fn(|cx| {
            cx.waker().wake_by_ref();
            std::task::Poll::Pending
        })
        .await
    });
    let helped = group.clone();
    thread::spawn(move || helped.help(|| start.send(()).unwrap())).join().unwrap();
    let (done, is_done) = oneshot::channel();
    group.spawn(async move {
        tokio::time::sleep(Duration::from_millis(1)).await;
        done.send(()).unwrap();
    });
    is_done.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_wake_up_is_lost_between_helpers_and_the_runtime() {
    let group = TaskGroup::new();
    let ask = |helps: bool| {
        let group = group.clone();
        let (requests, mut incoming) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
        group.spawn(async move {
            while let Some(answer) = incoming.recv().await {
                answer.send(()).unwrap();
            }
        });
        tokio::task::spawn_blocking(move || {
            for _ in 0..5000 {
                let (answer, answered) = oneshot::channel();
                let notify = || requests.send(answer).unwrap();
                if helps {
                    group.help(notify)
                } else {
                    notify()
                }
                answered.blocking_recv().unwrap();
            }
        })
    };
    for asking in [ask(true), ask(true), ask(false)] {
        tokio::time::timeout(Duration::from_secs(120), asking).await.unwrap().unwrap();
    }
}

#[test]
fn tasks_end_with_the_runtime() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let group = runtime.block_on(async { TaskGroup::new() });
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
    group.help(|| {});
    for mut watch in [polled, waiting, spawn()] {
        assert_eq!(watch.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
