//! How a Raft node lets go of its files, and of what takes long.

use std::time::Duration;

use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::ErrorKind;
use quorumlite_log::Log;
use quorumlite_sqlite::Database;

use super::failure::Failure;
use super::state_machine::ApplyThread;

/// How long closing waits for a transaction that is being applied.
const LAST: Duration = Duration::from_secs(5);
const SHORT: Duration = Duration::from_millis(1);

/// Lets what is committed be applied, and lets go of all files, once Raft has stopped.
pub(super) async fn release(
    thread: Option<ApplyThread>,
    log: Log,
    database: Database,
    failure: Failure,
) {
    let _patience = Patience::begin(database.clone());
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
pub(super) struct Patience(tokio::task::JoinHandle<()>);

impl Patience {
    pub(super) fn begin(database: Database) -> Patience {
        Patience(env::spawn(async move {
            env::sleep(LAST).await;
            loop {
                database.watchdog().abandon();
                env::sleep(SHORT).await;
            }
        }))
    }
}

impl Drop for Patience {
    fn drop(&mut self) {
        self.0.abort();
    }
}
