//! The tokio [`runtime`] that the language bindings run on. `docs/concepts/processes.md` describes
//! how a node affects the threads, signals and files of its host process.

use quorumlite_base::env::caller::{self, ShouldStop};
pub use quorumlite_base::env::runtime::{Runtime, runtime};
#[cfg(unix)]
#[doc(hidden)]
pub use quorumlite_base::host::accounts;
#[doc(hidden)]
pub use quorumlite_base::{
    datetime::parse as parse_time,
    env::{park_until, threads::start as spawn_thread, variables::check_spelling},
    host::{
        absolute,
        durable::sync_data,
        exposed,
        private::{Existing, create_file},
        system::{canonicalize, open_before_removal, sync_dir, try_lock, unlock},
    },
    logging::{LogRecord, start_default_logging, start_logging, take_log_records},
};
#[doc(hidden)]
pub use quorumlite_cluster::{canonical as create_data_directory, file_stamp};

/// See [`caller::block_on`]. A thread with a small stack, as musl gives it, uses a spare one.
#[doc(hidden)]
pub fn block_on<T>(call: impl Future<Output = T>, should_stop: Option<ShouldStop>) -> Option<T> {
    quorumlite_sqlite::with_stack(|| caller::block_on(call, should_stop))
}

/// The ID of the cluster that the data directory `dir` has created, or has begun to join. It is
/// `None` too if `dir` cannot be read, which opening it reports.
#[doc(hidden)]
pub fn stored_cluster_id(dir: &std::path::Path) -> Option<String> {
    let identity = quorumlite_cluster::StoredIdentity::read(dir).ok()??;
    identity.cluster_id.as_ref().map(quorumlite_cluster::hex)
}
