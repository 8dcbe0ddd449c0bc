//! The native module `quorumlite._quorumlite`: converts, calls the core, maps errors. It is
//! private; the public package around it is written in Python (`python/quorumlite`).

mod arrow;
mod backup;
mod calls;
mod convert;
mod delivery;
mod directory;
mod driver;
mod errors;
mod feed;
mod gc;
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
mod poll;
mod process;
mod queue;
mod rows;
mod session;
mod signals;
mod stream;
mod tokens;
mod tool;
mod transaction;
mod watch;

use pyo3::prelude::*;

/// The native side of `quorumlite`. Private: use the package.
#[pymodule(gil_used = false)]
mod _quorumlite {
    #[pymodule_export]
    use crate::backup::{NativeBackup, NativeUpload};
    #[pymodule_export]
    use crate::directory::{check, recover_lost_quorum};
    #[pymodule_export]
    use crate::driver::{close_lingering, driver_file, parse_url, register_vfs};
    #[pymodule_export]
    use crate::feed::{NativeFeed, create_feed, drop_feed, list_feeds, open_feed, resume_feed};
    #[pymodule_export]
    use crate::locks::{NativeLock, lock_holder, next_lock_holder, take_lock};
    #[pymodule_export]
    use crate::logging::start_logging;
    #[pymodule_export]
    use crate::migrations::{NativeMigrator, migrator};
    #[pymodule_export]
    use crate::node::{NativeNode, open};
    #[pymodule_export]
    use crate::operation::Operation;
    #[pymodule_export]
    use crate::outbox::{outbox_add, outbox_dismiss, outbox_flush, outbox_list};
    #[pymodule_export]
    use crate::process::shutdown;
    #[pymodule_export]
    use crate::queue::NativeQueuedWrite;
    #[pymodule_export]
    use crate::rows::{Result, Row, Rows, RowsIterator, make_result, make_row, make_rows};
    #[pymodule_export]
    use crate::session::NativeSession;
    #[pymodule_export]
    use crate::stream::{NativeEvents, NativeStream};
    #[pymodule_export]
    use crate::tokens::{issue_token, list_tokens, revoke_token};
    #[pymodule_export]
    use crate::tool::run_tool;
    #[pymodule_export]
    use crate::transaction::{NativeAttempts, NativeTransaction, TransactionResult};
    #[pymodule_export]
    use crate::watch::{NativeWatch, open_watch};

    use super::*;

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        crate::process::refuse_sub_interpreter()?;
        crate::process::count_forks()?;
        // Initialize under the import lock, so that a fork never sees partial state.
        crate::process::Process::current();
        crate::errors::prepare(module.py())?;
        module.add("__version__", env!("CARGO_PKG_VERSION"))
    }
}
