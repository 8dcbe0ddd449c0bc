//! The native module `quorumlite._quorumlite`: converts, calls the core, maps errors. It is
//! private; the public package around it is written in Python (`python/quorumlite`).
//!
//! `_quorumlite.pyi` is generated from these files. Where a Rust type hides the Python type, as
//! `Operation` does, an attribute gives it: `#[cfg_attr(false, returns = "Rows")]`.

mod answer;
mod arrow;
mod backup;
mod calls;
mod connection;
mod convert;
#[cfg(unix)]
mod ctrl_c;
mod databases;
mod delivery;
mod directory;
mod driver;
mod errors;
mod exit;
mod feed;
mod generated;
mod handle;
mod inbox;
mod local;
mod lock;
mod locks;
mod logging;
mod migrations;
mod node;
mod operation;
mod options;
mod outbox;
mod outcome;
mod process;
mod queue;
mod row_types;
mod rows;
mod session;
mod signals;
mod sql;
mod stream;
mod testing;
mod tool;
mod transaction;
mod verbs;
mod watch;

use pyo3::prelude::*;

/// The native side of `quorumlite`. Private: use the package.
#[pymodule(gil_used = false)]
mod _quorumlite {
    #[pymodule_export]
    use crate::{
        backup::{NativeBackup, NativeUpload},
        databases::open_database,
        directory::{check, recover_lost_quorum, sign_out_directory},
        driver::{close_lingering, driver_file, parse_url, register_vfs, watch_ctrl_c},
        exit::shutdown,
        feed::{NativeFeed, create_feed, open_feed},
        locks::{NativeLock, next_lock_holder, take_lock},
        logging::start_logging,
        migrations::{NativeMigrator, database_creator, databases_migrator, migrator},
        node::{NativeNode, open},
        operation::Operation,
        outbox::{outbox_add, outbox_apply_again, outbox_dismiss, outbox_flush, outbox_list},
        queue::NativeQueuedWrite,
        rows::{Result, Row, Rows, RowsIterator, make_result, make_row, make_rows},
        session::NativeSession,
        sql::{execute, execute_batch, execute_many, query, query_first, query_stream},
        stream::{NativeEvents, NativeStream},
        testing::{NativeCluster, create_cluster},
        tool::run_tool,
        transaction::{NativeAttempts, NativeTransaction, TransactionResult},
        watch::{NativeWatch, open_watch},
    };

    use super::*;

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        crate::process::refuse_sub_interpreter()?;
        crate::process::count_forks()?;
        // Initialize under the import lock, so that a fork never sees partial state.
        crate::process::Process::current();
        crate::errors::prepare(module.py())?;
        crate::verbs::add_verbs(module)?;
        module.add("__version__", env!("CARGO_PKG_VERSION"))?;
        // The type stubs would have to repeat this list.
        module.delattr("__all__")
    }
}
