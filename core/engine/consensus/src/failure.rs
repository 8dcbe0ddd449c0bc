//! [`Failure`]: the single record of why a node stopped, whether because of the disk, SQLite,
//! openraft or a bug.
//!
//! A node fails as a whole: every call checks this record, and a failed node transfers leadership
//! and stops participating.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use quorumlite_base::env;
use quorumlite_base::error::{Effect, Error, ErrorCode};
use quorumlite_log::Log;
use quorumlite_pages::store::Store;
use quorumlite_system::Database;
use tokio::sync::watch;

use crate::types::{Metrics, TypeConfig};

/// How long a caller whose response was lost waits for the cause.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The failure state of a node. A failure is permanent.
#[derive(Clone)]
pub(crate) struct Failure {
    /// The error that stopped the apply thread.
    applying: watch::Receiver<Option<Error>>,
    log: Log,
    database: Database,
    store: Arc<Store>,
    /// The error that stopped any other task.
    other: Arc<watch::Sender<Option<Error>>>,
    other_rx: watch::Receiver<Option<Error>>,
}

impl Failure {
    pub(crate) fn new(
        mut applying: watch::Receiver<Option<Error>>,
        log: Log,
        database: Database,
        store: Arc<Store>,
    ) -> Failure {
        if applying.borrow().is_some() {
            applying.mark_changed();
        }
        let (other, other_rx) = watch::channel(None);
        Failure { applying, log, database, store, other: Arc::new(other), other_rx }
    }

    /// The most specific cause, if this node has failed. Every request calls this, so it takes no
    /// lock on a healthy node.
    pub(crate) fn get(&self) -> Option<Error> {
        // Nothing is ever marked as seen on these two.
        let read = |cause: &watch::Receiver<Option<Error>>| match cause.has_changed() {
            Ok(false) => None,
            _ => cause.borrow().clone(),
        };
        read(&self.applying)
            .or_else(|| self.log.error())
            .or_else(|| self.database.failure())
            .or_else(|| self.store.failure())
            .or_else(|| read(&self.other_rx))
    }

    /// Waits briefly for the cause of a lost response. Defaults to `Closed`.
    pub(crate) async fn cause(&self) -> Error {
        let deadline = env::now() + CAUSE_TIMEOUT;
        loop {
            match self.get() {
                Some(cause) => return cause,
                None if env::now() >= deadline => return Error::closed(),
                None => env::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Returns when the apply thread or Raft has stopped. Disk failures must be polled.
    pub(crate) async fn wait(&self) {
        tokio::select! {
            true = is_set(self.applying.clone()) => {}
            true = is_set(self.other.subscribe()) => {}
            else => std::future::pending().await,
        }
    }

    /// Marks the coming Raft shutdown as intended.
    pub(crate) fn close(&self) {
        self.set(Error::closed());
    }

    /// Records `cause`, unless there is an earlier one.
    pub(crate) fn set(&self, cause: Error) {
        self.other.send_if_modified(|first| {
            let fresh = first.is_none();
            first.get_or_insert(cause);
            fresh
        });
    }

    /// Watches Raft until it ends.
    pub(crate) async fn watch_raft(
        self,
        metrics: openraft::type_config::alias::WatchReceiverOf<TypeConfig, Metrics>,
        mut server: openraft::type_config::alias::WatchReceiverOf<
            TypeConfig,
            RaftServerMetrics<TypeConfig>,
        >,
    ) {
        // Server metrics change rarely, and their channel closes when Raft stops.
        while server.changed().await.is_ok() {}
        let reason = match &metrics.borrow_watched().running_state {
            Err(fatal) => fatal.to_string(),
            Ok(()) => "it panicked".to_owned(),
        };
        if self.get().is_none() {
            self.set(stopped(format_args!("Raft has ended: {reason}")));
        }
    }

    /// Runs an essential task, and stops the node if it panics.
    pub(crate) async fn guard(self, what: &'static str, task: impl Future<Output = ()>) {
        if let Err(panic) = AssertUnwindSafe(task).catch_unwind().await {
            self.set(panicked(what, &*panic));
        }
    }
}

/// Waits for a cause. Returns false if the sender is dropped.
async fn is_set(mut cause: watch::Receiver<Option<Error>>) -> bool {
    cause.wait_for(Option::is_some).await.is_ok()
}

/// The error for a node stopped by an internal fault.
pub(crate) fn stopped(reason: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorCode::NodeStopped,
        format!("this node has stopped ({reason}); close it and open its directory again"),
    )
    .with_retryable(false)
}

/// The error of a node in which `what` has panicked.
pub(crate) fn panicked(what: &str, panic: &(dyn Any + Send)) -> Error {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    stopped(format_args!("{what} panicked: {}; please report this", text.unwrap_or("no reason")))
}

/// The error for a write in flight when this node stopped. Other nodes may still commit it.
pub fn stopped_maybe_applied(cause: &Error) -> Error {
    let e = Error::new(
        ErrorCode::StoppedMaybeApplied,
        format!(
            "this node stopped while the write was in flight, and it may be applied: check after \
             reopening this node, or on another node. It stopped because of {}: {}",
            cause.code(),
            cause.message()
        ),
    )
    .with_retryable(false)
    .with_effect(Effect::Unknown)
    .with_source(cause.clone());
    match cause.sqlite_code() {
        Some(code) => e.with_sqlite_code(code),
        None => e,
    }
}
