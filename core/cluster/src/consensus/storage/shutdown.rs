//! Closes the log and the database in bounded time.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::ErrorKind;
use quorumlite_log::Log;
use quorumlite_sqlite::Database;

use super::state_machine::ApplyThread;
use crate::consensus::failure::Failure;

/// How long closing waits for a transaction that is being applied.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(1);

/// Drains the apply queue and closes all files. Raft must have stopped.
pub(crate) async fn release(
    thread: Option<ApplyThread>,
    log: Log,
    database: Database,
    failure: Failure,
) {
    let _timer = ShutdownTimer::begin(database.clone());
    let closed = blocking::run(move || {
        if let Some(thread) = thread {
            thread.join();
        }
        // After a failure the log may be behind the database, so it must not be marked as cleanly
        // closed.
        if let Some(cause) = failure.get().filter(|e| e.kind() != ErrorKind::Closed) {
            log.set_failed(&std::io::Error::other(cause));
        }
        database.close();
        if let Err(e) = log.close() {
            tracing::warn!(error = %e, "the log did not close cleanly");
        }
    });
    if let Err(e) = closed.await {
        tracing::error!(error = %e, "closing panicked");
    }
}

/// Aborts a long transaction during shutdown, unless it is dropped first.
pub(crate) struct ShutdownTimer(tokio::task::JoinHandle<()>);

impl ShutdownTimer {
    pub(crate) fn begin(database: Database) -> ShutdownTimer {
        ShutdownTimer(env::spawn(async move {
            env::sleep(APPLY_TIMEOUT).await;
            loop {
                database.watchdog().abandon();
                env::sleep(RETRY_INTERVAL).await;
            }
        }))
    }
}

impl Drop for ShutdownTimer {
    fn drop(&mut self) {
        self.0.abort();
    }
}
