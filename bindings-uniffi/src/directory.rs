//! Operations on data directories that no node has open.

use crate::generated::{CheckReport, Recovery};
use crate::operation::{Result, detachable};

async fn blocking<T, F>(work: F) -> Result<T>
where
    F: FnOnce() -> quorumlite::Result<T> + Send + 'static,
    T: Send + 'static,
{
    detachable(async move {
        let done = tokio::task::spawn_blocking(work).await;
        done.unwrap_or_else(|e| Err(quorumlite::Error::closed().with_source(e)))
    })
    .await
}

/// Checks a data directory that no node has open.
///
/// # Errors
/// Those of the core's `check`.
#[uniffi::export]
pub async fn check_directory(dir: String) -> Result<CheckReport> {
    blocking(move || quorumlite::check(dir)).await.map(Into::into)
}

/// Turns a data directory into a new single-member cluster that keeps its data.
///
/// # Errors
/// Those of the core's `recover_lost_quorum`.
#[uniffi::export]
pub async fn recover_lost_quorum(dir: String) -> Result<Recovery> {
    blocking(move || quorumlite::recover_lost_quorum(dir)).await.map(Into::into)
}

/// Removes the data of a dial-out replica that is not open.
///
/// # Errors
/// Those of the core's `sign_out`.
#[uniffi::export]
pub async fn sign_out_directory(dir: String, discard_pending: bool) -> Result<()> {
    blocking(move || quorumlite::sign_out(dir, discard_pending)).await
}
