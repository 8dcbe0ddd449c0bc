//! [`ReadBarrier`]: the index that a linearizable read waits for (Raft thesis 6.4). An uncontended
//! read runs its own round; reads that arrive during a round share the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorumlite_base::env;
use quorumlite_base::error::{Error, Result};
use tokio::sync::{mpsc, oneshot};

/// Bounds the yielding, because on a busy runtime more callers always arrive.
const MAX_YIELD: Duration = Duration::from_micros(500);

type Waiter<T> = oneshot::Sender<Result<T>>;
type Round<T> = dyn Fn() -> BoxFuture<'static, Result<T>> + Send + Sync;

/// Shares rounds between concurrent reads.
#[derive(Clone)]
pub struct ReadBarrier<T> {
    round: Arc<Round<T>>,
    /// The rounds that are in progress.
    rounds: Arc<AtomicUsize>,
    waiters: mpsc::UnboundedSender<Waiter<T>>,
}

/// Counts a running round. A shared round may overlap with an unshared one.
struct RoundGuard<'a>(&'a AtomicUsize);

impl Drop for RoundGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<T: Clone + Send + 'static> ReadBarrier<T> {
    /// Starts the task that runs `round` for reads that wait; it ends when all handles are gone.
    pub fn start(
        round: impl Fn() -> BoxFuture<'static, Result<T>> + Send + Sync + 'static,
    ) -> Self {
        let (waiters, mut queue) = mpsc::unbounded_channel::<Waiter<T>>();
        let round: Arc<Round<T>> = Arc::new(round);
        let rounds = Arc::new(AtomicUsize::new(0));
        let shared = round.clone();
        let in_progress = rounds.clone();
        env::spawn(async move {
            while let Some(first) = queue.recv().await {
                in_progress.fetch_add(1, Ordering::Relaxed);
                let _one = RoundGuard(&in_progress);
                let mut sharing = vec![first];
                loop {
                    // Only reads that began before the round may use its answer.
                    sharing.extend(std::iter::from_fn(|| queue.try_recv().ok()));
                    if sharing.is_empty() {
                        break;
                    }
                    let answer = shared().await;
                    let expected = sharing.len() + queue.len();
                    for waiter in sharing.drain(..) {
                        let _ = waiter.send(answer.clone());
                    }
                    // Merge the callers into one group; two groups would wait for each other's
                    // rounds.
                    if expected > 1 {
                        yield_while_growing(expected, || queue.len()).await;
                    }
                }
            }
        });
        ReadBarrier { round, rounds, waiters }
    }

    /// The answer of a round that began after this call.
    pub async fn index(&self) -> Result<T> {
        if self.rounds.compare_exchange(0, 1, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
            // This saves two task wake-ups.
            let _one = RoundGuard(&self.rounds);
            return (self.round)().await;
        }
        let (tx, rx) = oneshot::channel();
        if self.waiters.send(tx).is_err() {
            return Err(Error::closed());
        }
        rx.await.unwrap_or_else(|_| Err(Error::closed()))
    }
}

/// Yields while the queue keeps growing, up to `enough`. Callers answered together resubmit
/// together, but the runtime may poll this task before all of them.
async fn yield_while_growing(enough: usize, waiting: impl Fn() -> usize) {
    let begun = env::now();
    while let before = waiting()
        && before < enough
    {
        tokio::task::yield_now().await;
        if waiting() == before || env::since(begun) >= MAX_YIELD {
            break;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;

    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn repeated_callers_merge_into_one_round() {
        let rounds = Arc::new(AtomicU64::new(0));
        let counted = rounds.clone();
        let barrier = ReadBarrier::start(move || {
            let round = counted.fetch_add(1, Ordering::SeqCst);
            Box::pin(async move {
                tokio::time::sleep(std::time::Duration::from_millis(2)).await;
                Ok(round)
            })
        });
        let mut callers = tokio::task::JoinSet::new();
        for _ in 0..16 {
            let barrier = barrier.clone();
            callers.spawn(async move {
                for _ in 0..20 {
                    barrier.index().await.unwrap();
                }
            });
        }
        callers.join_all().await;
        // In two groups they would take 40.
        assert!(rounds.load(Ordering::SeqCst) <= 24, "{rounds:?}");
    }

    #[tokio::test]
    async fn reads_share_the_next_round_and_never_the_one_under_way() {
        let rounds = Arc::new(AtomicU64::new(0));
        let gate = Arc::new(Semaphore::new(0));
        let barrier = {
            let rounds = rounds.clone();
            let gate = gate.clone();
            ReadBarrier::start(move || {
                let rounds = rounds.clone();
                let gate = gate.clone();
                Box::pin(async move {
                    let round = rounds.fetch_add(1, Ordering::SeqCst) + 1;
                    gate.acquire().await.map_err(|_| Error::closed())?.forget();
                    Ok(round)
                })
            })
        };
        let ask = || {
            let barrier = barrier.clone();
            tokio::spawn(async move { barrier.index().await })
        };
        let first = ask();
        while rounds.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let later: Vec<_> = (0..10).map(|_| ask()).collect();
        // Let all of them queue behind the round that is in progress.
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        gate.add_permits(3);
        assert_eq!(first.await.unwrap().unwrap(), 1);
        for read in later {
            // The first of them began a round, which the others may have missed.
            assert!([2, 3].contains(&read.await.unwrap().unwrap()));
        }
        assert!(rounds.load(Ordering::SeqCst) <= 3);
        // A cancelled read releases its round.
        let before = rounds.load(Ordering::SeqCst);
        let abandoned = ask();
        while rounds.load(Ordering::SeqCst) == before {
            tokio::task::yield_now().await;
        }
        abandoned.abort();
        _ = abandoned.await;
        assert_eq!(barrier.rounds.load(Ordering::SeqCst), 0);
    }
}
