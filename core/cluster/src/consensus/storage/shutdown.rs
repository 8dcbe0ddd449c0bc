//! How a Raft node lets go of its files, and of what takes long.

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

/// Lets what is committed be applied, and lets go of all files, once Raft has stopped.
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
        // What a failure has left undone between log and database is as after a crash: no log that
        // was closed may be like that.
        if let Some(cause) = failure.get().filter(|e| e.kind() != ErrorKind::Closed) {
            log.give_up(&std::io::Error::other(cause));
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

/// While it lives, a node is being closed: what is applied for long is ended.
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
