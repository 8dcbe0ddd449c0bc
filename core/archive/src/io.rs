//! The part size and the blocking helper that uploads and downloads share.

use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, ErrorCode, Result};

/// The smallest part that S3 takes. All but the last are of one size, as some stores demand.
pub(crate) const PART: usize = 5 << 20;

/// Runs `work` on the blocking pool.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    blocking::run(work).await.unwrap_or_else(|e| {
        Err(Error::new(ErrorCode::BackupFailed, "a backup task failed unexpectedly").with_source(e))
    })
}
