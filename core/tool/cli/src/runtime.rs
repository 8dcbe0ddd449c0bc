//! The runtime on which the commands run.

use std::sync::OnceLock;

use quorumlite::host::{Runtime, runtime};

use crate::failure::Failure;

/// The process's runtime. It is never shut down, because a thread may be blocked on standard input.
///
/// # Errors
/// `Unavailable` if threads cannot be started.
pub fn threads() -> Result<&'static Runtime, Failure> {
    static THREADS: OnceLock<Runtime> = OnceLock::new();
    if let Some(threads) = THREADS.get() {
        return Ok(threads);
    }
    let threads = runtime()?;
    Ok(THREADS.get_or_init(|| threads))
}

/// Drops `work` at Ctrl-C.
pub async fn unless_interrupted<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    tokio::select! {
        done = work => done,
        received = tokio::signal::ctrl_c() => {
            received?;
            Err(Failure::Interrupted)
        }
    }
}
