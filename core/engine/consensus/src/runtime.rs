//! [`Runtime`]: openraft's tokio runtime, whose tasks are [`Eager`].

use std::future::{Future, Ready, ready};
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, Map};
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use quorumlite_base::env::{self, Eager};
use quorumlite_base::error::Result;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::RecvError;
use tracing::Instrument;

/// The async runtime given to openraft.
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

type Inner = TokioRuntime;

/// Why a task has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("the task panicked")]
    Panicked,
    #[error("the task ended with its runtime")]
    Cancelled,
}

type Joined<T> = Result<T, JoinError>;

impl AsyncRuntime for Runtime {
    type JoinError = JoinError;
    type JoinHandle<T: OptionalSend + 'static> =
        Map<oneshot::Receiver<Joined<T>>, fn(Result<Joined<T>, RecvError>) -> Joined<T>>;
    type Sleep = Either<Ready<()>, <Inner as AsyncRuntime>::Sleep>;
    type Instant = <Inner as AsyncRuntime>::Instant;
    type TimeoutError = <Inner as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Inner as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Inner as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Inner as AsyncRuntime>::Mpsc;
    type Watch = crate::watch::Watch;
    type Oneshot = <Inner as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Inner as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        // Raft's own tasks, and those that they start, are in the span of the node.
        let future = AssertUnwindSafe(Box::pin(future.in_current_span())).catch_unwind();
        let (ended, result) = oneshot::channel();
        let task = async move {
            let result = future.await;
            _ = ended.send(result.map_err(|_| JoinError::Panicked));
        };
        env::spawn(Eager::new(task));
        result.map(|result| result.unwrap_or(Err(JoinError::Cancelled)))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Either::Right(Inner::sleep(duration))
    }

    /// openraft waits for one microsecond between sync notifications, which tokio would round up to
    /// a millisecond.
    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        if deadline <= Self::Instant::now() + Duration::from_micros(1) {
            Either::Left(ready(()))
        } else {
            Either::Right(Inner::sleep_until(deadline))
        }
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Inner::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Inner::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        matches!(join_error, JoinError::Panicked)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Inner::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Runtime(Inner::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use openraft::async_runtime::watch::{Watch, WatchReceiver, WatchSender};

    use super::*;

    type Suite = openraft::testing::runtime::Suite<Runtime>;
    type Channel = <Runtime as AsyncRuntime>::Watch;

    #[tokio::test]
    async fn watch_channels_behave_as_openraft_requires() {
        Suite::test_watch_init_value().await;
        Suite::test_watch_overwrite_init_value().await;
        Suite::test_watch_send_error_no_receiver().await;
        Suite::test_watch_send_if_modified().await;
        Suite::test_watch_wait_until_ge().await;
        Suite::test_watch_wait_until().await;
        Suite::test_watch_changed_marks_as_seen().await;
        Suite::test_watch_borrow_and_update_marks_seen().await;
        Suite::test_watch_changed_returns_immediately_when_unseen().await;
        Suite::test_watch_changed_reports_final_value_before_close().await;
        Suite::test_watch_multiple_borrow_then_changed().await;
        Suite::test_watch_wait_loop_pattern().await;
        Suite::test_watch_multiple_receivers().await;
        Suite::test_watch_subscribe().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn no_change_of_a_watch_channel_is_lost_between_threads() {
        let (questions, mut asked) = Channel::channel(0);
        let (answers, mut answered) = Channel::channel(0);
        let echo = tokio::spawn(async move {
            while asked.changed().await.is_ok() {
                answers.send(*asked.borrow_and_update()).unwrap();
            }
        });
        for number in 1..=2000 {
            questions.send(number).unwrap();
            assert_eq!(answered.wait_until_ge(&number).await, Ok(number));
        }
        drop(questions);
        echo.await.unwrap();
    }
}
