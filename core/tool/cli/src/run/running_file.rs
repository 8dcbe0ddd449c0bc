//! [`RunningFile`]: the file that `run` locks while the application itself runs, so that jobs can
//! tell. The cluster's lock says less: it is also held during `--before`, and after a kill.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

use quorumlite::host::{Existing, create_file};

use super::say;

const NAME: &str = "quorumlite.running";
/// A job has a shared lock for the moment in which it looks.
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_millis(2);

/// Holds the lock until it is dropped.
pub struct RunningFile(File);

impl RunningFile {
    /// Returns `None` beside another `run` of a standalone node, and after warning of a failure.
    pub async fn lock(dir: &Path) -> Option<RunningFile> {
        let path = dir.join(NAME);
        match RunningFile::try_lock(&path).await {
            Ok(locked) => locked,
            Err(error) => {
                let path = path.display();
                say(format!("warning: --if-active skips all jobs here, because {path} cannot be locked: {error}")).await;
                None
            }
        }
    }

    async fn try_lock(path: &Path) -> io::Result<Option<RunningFile>> {
        let file = create_file(path, Existing::Keep)?;
        for _ in 0..ATTEMPTS {
            match file.try_lock() {
                Ok(()) => return Ok(Some(RunningFile(file))),
                Err(TryLockError::WouldBlock) => tokio::time::sleep(PAUSE).await,
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Whether the application of the data directory `dir` runs on this machine, or this process is a
    /// part of it.
    pub fn is_instance_here(dir: &Path) -> bool {
        RunningFile::is_locked(dir) || quorumlite::tool::fences::Instance::of(dir).is_some()
    }

    /// Whether some `run` holds the lock in the data directory `dir`.
    pub fn is_locked(dir: &Path) -> bool {
        let Ok(file) = File::open(dir.join(NAME)) else { return false };
        let attempt = file.try_lock_shared();
        // A child that is being started has the descriptor too.
        _ = file.unlock();
        matches!(attempt, Err(TryLockError::WouldBlock))
    }
}

impl Drop for RunningFile {
    fn drop(&mut self) {
        _ = self.0.unlock();
    }
}
