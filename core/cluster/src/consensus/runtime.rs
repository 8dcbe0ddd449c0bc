//! [`Runtime`]: openraft's tokio runtime with longer RPC timeouts, and with each node's tasks in
//! one [`TaskGroup`].

use std::future::{Future, Ready, ready};
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Either, Map};
use openraft::{AsyncRuntime, Instant as _, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use quorumlite_base::env;
use quorumlite_base::env::{InjectedBug, TaskGroup};
use quorumlite_base::error::Result;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::RecvError;
use tracing::Instrument;

use super::timing::{HEARTBEAT, RPC_TIMEOUT};

/// The timeout of a heartbeat. A follower with a stalled disk does not respond, and must get the
/// next heartbeat before it starts an election.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(800);

/// The mean interval of Raft's ticks: see [`super::tick_timer`].
const TICK: Duration = Duration::from_millis(100);

/// Shorter sleeps are not ticks.
const MIN_TICK: Duration = Duration::from_millis(1);

/// A random tick interval. All followers start ticking after the same silence, and would split the
/// vote if they ticked together.
fn tick() -> Duration {
    let share = f64::from(env::random::u32().unwrap_or(u32::MAX / 2)) / f64::from(u32::MAX);
    TICK.mul_f64(0.5 + share)
}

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
    type Watch = <Inner as AsyncRuntime>::Watch;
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
        match TaskGroup::current() {
            Some(group) => group.spawn(task),
            None => drop(env::spawn(task)),
        }
        result.map(|result| result.unwrap_or(Err(JoinError::Cancelled)))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Either::Right(Inner::sleep(duration))
    }

    /// openraft calls this for its ticks (25 a second, slowed here), and for a one-microsecond
    /// delay between sync notifications, which tokio would round up to a millisecond.
    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        let now = Self::Instant::now();
        if deadline <= now + Duration::from_micros(1) {
            return Either::Left(ready(()));
        }
        let is_tick = deadline > now + MIN_TICK;
        Either::Right(Inner::sleep_until(if is_tick {
            deadline.max(now + tick())
        } else {
            deadline
        }))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        let least = if duration == HEARTBEAT { HEARTBEAT_TIMEOUT } else { RPC_TIMEOUT };
        let least = if InjectedBug::ImpatientHeartbeats.is_active() { duration } else { least };
        Inner::timeout(duration.max(least), future)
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
    use super::*;

    #[tokio::test]
    async fn ticks_are_jittered() {
        let tick = |_| {
            let now = <Runtime as AsyncRuntime>::Instant::now();
            match Runtime::sleep_until(now + TICK / 4) {
                Either::Right(sleep) => sleep.deadline().into_std() - env::now(),
                // This thread was held up until then.
                Either::Left(_) => TICK,
            }
        };
        let ticks: Vec<_> = (0..200).map(tick).collect();
        assert!(ticks.iter().any(|tick| *tick > TICK * 5 / 4), "{ticks:?}");
        assert!(ticks.iter().any(|tick| *tick < TICK * 3 / 4), "{ticks:?}");
        assert!(ticks.iter().all(|tick| *tick <= TICK * 3 / 2), "{ticks:?}");
    }
}
