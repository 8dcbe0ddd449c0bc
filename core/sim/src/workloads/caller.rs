//! The two kinds of caller: a task, and a thread that blocks and so runs its own SQL.

use quorumlite::host::block_on;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use crate::rng;
use crate::world::world;

/// Makes `call` as either kind of caller. Dropping the future ends it at its next wait.
pub async fn either<T: Send + 'static>(call: impl Future<Output = T> + Send + 'static) -> T {
    if rng::one_in(2) {
        return call.await;
    }
    world().count("blocking-calls");
    let (_waiting, dropped) = oneshot::channel::<()>();
    let unless_dropped = async {
        tokio::select! {
            biased;
            _ = dropped => None,
            value = call => Some(value),
        }
    };
    match spawn_blocking(|| block_on(unless_dropped, None).flatten()).await {
        Ok(Some(value)) => value,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is ending, and this task with it.
        _ => std::future::pending().await,
    }
}
