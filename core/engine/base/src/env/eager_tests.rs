use std::cell::Cell;
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, yield_now};

use super::{Eager, run_woken};

/// Returns once `future` waits for the first time, if the runtime has only one thread.
async fn start(future: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let owner = tokio::spawn(Eager::new(future));
    yield_now().await;
    owner
}

/// The runtime's only thread waits for the other, so only that one can run the futures.
#[tokio::test]
async fn a_thread_runs_what_it_wakes_and_what_that_wakes() {
    let (first_tx, first_rx) = oneshot::channel();
    let (second_tx, second_rx) = oneshot::channel();
    let (report, mut reports) = mpsc::unbounded_channel();
    start(async move { second_tx.send(first_rx.await).unwrap() }).await;
    let owner = start(async move {
        second_rx.await.unwrap().unwrap();
        report.send(thread::current().id()).unwrap();
        // Timers work on the other thread.
        tokio::time::sleep(Duration::from_millis(50)).await;
        report.send(thread::current().id()).unwrap();
    })
    .await;
    let other = thread::spawn(move || run_woken(|| first_tx.send(()).unwrap()));
    let id = other.thread().id();
    other.join().unwrap();
    assert_eq!(reports.try_recv(), Ok(id));
    assert_eq!(reports.recv().await, Some(thread::current().id()));
    owner.await.unwrap();
}

#[tokio::test]
async fn the_owner_runs_what_an_ending_thread_wakes() {
    struct WakesOnDrop(Option<oneshot::Sender<()>>);
    impl Drop for WakesOnDrop {
        fn drop(&mut self) {
            run_woken(|| drop(self.0.take()));
        }
    }
    thread_local!(static LAST: Cell<Option<WakesOnDrop>> = const { Cell::new(None) });

    let (wake, woken) = oneshot::channel();
    let owner = start(async move { assert!(woken.await.is_err()) }).await;
    let work = move || {
        // Destructors run in reverse order, so this one comes after those that polling needs.
        LAST.set(Some(WakesOnDrop(Some(wake))));
        run_woken(|| {});
    };
    thread::spawn(work).join().unwrap();
    owner.await.unwrap();
}

#[tokio::test]
async fn a_panic_goes_to_the_owner_and_not_to_the_thread_that_polls() {
    let (wake, woken) = oneshot::channel::<()>();
    let owner = start(async move { woken.await.expect("in this test") }).await;
    thread::spawn(move || run_woken(|| drop(wake))).join().unwrap();
    assert!(owner.await.unwrap_err().is_panic());
}

#[tokio::test]
async fn a_busy_future_starves_neither_a_thread_nor_the_runtime() {
    let (wake, woken) = oneshot::channel();
    start(async move {
        woken.await.unwrap();
        std::future::poll_fn(|cx| {
            cx.waker().wake_by_ref();
            std::task::Poll::Pending
        })
        .await
    })
    .await;
    thread::spawn(move || run_woken(|| wake.send(()).unwrap())).join().unwrap();
    start(tokio::time::sleep(Duration::from_millis(1))).await.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_wake_up_is_lost_between_threads_and_the_owner() {
    let (requests, mut incoming) = mpsc::unbounded_channel::<oneshot::Sender<()>>();
    start(async move {
        while let Some(answer) = incoming.recv().await {
            answer.send(()).unwrap();
        }
    })
    .await;
    let ask = |runs_woken: bool| {
        let requests = requests.clone();
        tokio::task::spawn_blocking(move || {
            for _ in 0..5000 {
                let (answer, answered) = oneshot::channel();
                let send = || requests.send(answer).unwrap();
                if runs_woken {
                    run_woken(send)
                } else {
                    send()
                }
                answered.blocking_recv().unwrap();
            }
        })
    };
    for asking in [ask(true), ask(true), ask(false)] {
        tokio::time::timeout(Duration::from_secs(120), asking).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn the_future_is_dropped_with_its_owner() {
    let (held, mut watch) = oneshot::channel::<()>();
    let (wake, woken) = oneshot::channel::<()>();
    let owner = start(async move {
        let _held = held;
        _ = woken.await;
        unreachable!("it was dropped");
    })
    .await;
    owner.abort();
    assert!(owner.await.unwrap_err().is_cancelled());
    assert_eq!(watch.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    assert!(run_woken(|| wake.send(())).is_err());
}
