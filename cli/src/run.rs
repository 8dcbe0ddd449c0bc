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
/// `Config` if `dir` has no database. Opening it would create one by accident.
pub fn require_database(dir: &Path) -> Result<(), Failure> {
    if holds_database(dir) {
        return Ok(());
    }
    if let Some(found) = paths::pages_directory(dir) {
        let message = format!("{} is not a data directory: use {}", dir.display(), found.display());
        return Err(Error::config("CONFIG_DIRECTORY", message).into());
    }
    refuse_wrong_path(dir)?;
    let message = format!(
        "{} holds no database: check the path, or create one with `quorumlite shell`",
        dir.display()
    );
    Err(Error::config("CONFIG_DIRECTORY", message).into())
}

/// Whether a node has been started in `dir`.
pub fn holds_database(dir: &Path) -> bool {
    dir.join("node").is_file()
}

/// # Errors
/// A usage error if `dir` is a file, which is probably an SQLite database, or if it is only the
/// folder of a redirected file.
pub fn refuse_wrong_path(dir: &Path) -> Result<(), Failure> {
    if dir.is_file() {
        let (file, redirected) = (dir.display(), paths::directory(dir));
        let advice = match redirected.is_dir() {
            true => format!("use {}, to which it is redirected", redirected.display()),
            false => format!("`quorumlite load DIR {file}` creates one from an SQLite file"),
        };
        let message =
            format!("{file} is a file, and Quorumlite keeps a database in a directory: {advice}");
        return Err(Failure::usage(message));
    }
    match paths::directory_within(dir) {
        Some(inner) if !holds_database(dir) => {
            let (dir, inner) = (dir.display(), inner.display());
            Err(Failure::usage(format!("{dir} is not a data directory: use {inner}")))
        }
        _ => Ok(()),
    }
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
