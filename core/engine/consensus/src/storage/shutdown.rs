//! Closes the log and the databases.

use quorumlite_base::env::blocking;
use quorumlite_base::error::ErrorKind;
use quorumlite_log::Log;
use quorumlite_system::Database;

use super::state_machine::ApplyThread;
use crate::failure::Failure;

/// Drains the apply queue and closes all files. Raft must have stopped.
pub(crate) async fn release(
    thread: Option<ApplyThread>,
    log: Log,
    database: Database,
    failure: Failure,
) {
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
