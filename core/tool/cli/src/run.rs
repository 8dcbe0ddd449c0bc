//! The runtime, and other helpers for running a command.

use std::path::Path;
use std::sync::OnceLock;

use quorumlite::Error;
use quorumlite::host::{Runtime, runtime};

use crate::failure::Failure;
use crate::paths;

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

/// # Errors
/// `Config` if no node has been started in `dir`. Opening it would create one by accident.
pub fn require_database(dir: &Path) -> Result<(), Failure> {
    if paths::is_data_directory(dir) {
        return Ok(());
    }
    refuse_wrong_path(dir)?;
    let message = format!(
        "{} holds no database: check the path and that its disk is mounted and unlocked, or create \
         one with `quorumlite shell`",
        dir.display()
    );
    Err(Error::invalid(message).into())
}

/// # Errors
/// `Config` if `dir` is a file, which is probably an SQLite database, or if it is only the folder
/// of a replicated file.
pub fn refuse_wrong_path(dir: &Path) -> Result<(), Failure> {
    let given = dir.display();
    let message = match paths::meant_directory(dir) {
        _ if paths::is_data_directory(dir) => return Ok(()),
        Some(meant) => format!("{given} is not a data directory: use {}", meant.display()),
        None if dir.is_file() => format!(
            "{given} is a file, and a node needs a directory: `quorumlite load DIR {given}` \
             creates one from an SQLite file"
        ),
        None => return Ok(()),
    };
    Err(Error::invalid(message).into())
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
