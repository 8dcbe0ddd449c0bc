//! What uploads and downloads share.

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

/// The source of the error for an object in a storage class that cannot be read, such as Glacier.
#[derive(Debug)]
pub(crate) struct Frozen;

impl Frozen {
    pub(crate) fn caused(error: &Error) -> bool {
        std::error::Error::source(error).is_some_and(|source| source.is::<Frozen>())
    }
}

impl std::fmt::Display for Frozen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the object is in an archive storage class")
    }
}

impl std::error::Error for Frozen {}
