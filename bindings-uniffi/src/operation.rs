//! Runs one call on the core's runtime. If the caller drops the future, a write runs to completion,
//! while opening and reading are cancelled.

use std::future::Future;

use tokio::task::{AbortHandle, JoinHandle};

use crate::error::NativeError;
use crate::runtime::runtime;

/// The outcome of every call.
pub(crate) type Result<T> = std::result::Result<T, NativeError>;

/// Uses a separate task, so that `work` outlives its caller and panics are contained.
fn spawn<T, F>(work: F) -> Result<JoinHandle<quorumlite::Result<T>>>
where
    F: Future<Output = quorumlite::Result<T>> + Send + 'static,
    T: Send + 'static,
{
    Ok(runtime()?.spawn(work))
}

async fn join<T>(call: JoinHandle<quorumlite::Result<T>>) -> Result<T> {
    match call.await {
        Ok(outcome) => outcome.map_err(Into::into),
        // The runtime never shuts down, and `cancellable` aborts only after its caller is gone.
        Err(_) => Err(NativeError::panic()),
    }
}

/// Runs `work` to completion, even if this future is dropped.
pub(crate) async fn detachable<T, F>(work: F) -> Result<T>
where
    F: Future<Output = quorumlite::Result<T>> + Send + 'static,
    T: Send + 'static,
{
    join(spawn(work)?).await
}

/// Runs `work`, and aborts it if this future is dropped. For opens and reads, which clean up.
pub(crate) async fn cancellable<T, F>(work: F) -> Result<T>
where
    F: Future<Output = quorumlite::Result<T>> + Send + 'static,
    T: Send + 'static,
{
    struct AbortOnDrop(AbortHandle);
    impl Drop for AbortOnDrop {
        fn drop(&mut self) {
            self.0.abort();
        }
    }
    let call = spawn(work)?;
    let _abort = AbortOnDrop(call.abort_handle());
    join(call).await
}

/// Blocks until `work` has finished. Its SQL runs on this thread.
pub(crate) fn block_on<T>(work: impl Future<Output = quorumlite::Result<T>>) -> Result<T> {
    let _entered = runtime()?.enter();
    // Nothing asks it to stop, so it always has a result.
    Ok(quorumlite_ffi::block_on(work, None).ok_or_else(NativeError::panic)??)
}
