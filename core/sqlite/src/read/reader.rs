//! [`Reader`]: a read connection and the state that stays with it.

use std::sync::Arc;
use std::thread::ThreadId;

use quorumlite_base::statement::Statement;
use rusqlite::{Connection, InterruptHandle};

use crate::read::permits::Permit;
use crate::speculative::executor::SpeculativeExecutor;
use crate::state::settings::Switches;

/// A read connection with its interrupt handle.
pub(crate) struct Reader {
    /// Dropped first, since it reads the snapshot that `conn` holds.
    pub(crate) speculative: Option<Box<SpeculativeExecutor>>,
    pub(crate) conn: Connection,
    pub(crate) handle: Arc<InterruptHandle>,
    /// The switches applied to `conn`.
    pub(crate) switches: Switches,
    /// The thread of its last inline read, for CPU cache affinity.
    pub(crate) thread: Option<ThreadId>,
    /// Held while the connection has a large page cache.
    pub(crate) large_cache: Option<Permit>,
}

impl Reader {
    /// Whether `statement` is known to finish immediately.
    pub(crate) fn is_brief(&self, statement: &Statement) -> bool {
        self.speculative.as_ref().is_some_and(|speculative| speculative.is_brief(statement))
    }
}
