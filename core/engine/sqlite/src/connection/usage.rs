//! [`Memory`]: what it costs to keep a connection.

use std::ffi::c_int;

use rusqlite::ffi;

use super::Connection;

/// About what a connection needs without a schema: its lookaside, functions and private WAL index.
const BASE_BYTES: usize = 128 << 10;
/// The schema and the statements are measured again after at most this many compilations.
const MAX_UNMEASURED: u64 = 64;

/// In bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct Memory {
    pub(crate) pages: usize,
    pub(crate) other: usize,
}

/// The memory of the schema and the statements. Measuring it visits them all, which would take
/// longer than a point read.
#[derive(Default)]
pub(super) struct Compiled {
    /// How many statements the connection has compiled.
    pub(super) count: u64,
    /// The count at which to measure again.
    next_count: u64,
    bytes: usize,
}

impl Connection {
    /// An estimate, which may lag behind the last statements.
    pub(crate) fn memory(&mut self) -> Memory {
        let count = self.compiled.count;
        if count >= self.compiled.next_count {
            let schema = self.status(ffi::SQLITE_DBSTATUS_SCHEMA_USED);
            self.compiled.bytes = schema + self.status(ffi::SQLITE_DBSTATUS_STMT_USED);
            self.compiled.next_count = count + count.clamp(1, MAX_UNMEASURED);
        }
        let pages = self.status(ffi::SQLITE_DBSTATUS_CACHE_USED);
        Memory { pages, other: BASE_BYTES + self.compiled.bytes }
    }

    /// Empties the page cache.
    pub(crate) fn release_pages(&mut self) {
        // SAFETY: the connection is open.
        unsafe { ffi::sqlite3_db_release_memory(self.sqlite.handle()) };
    }

    /// The current value of one of SQLite's counters for the connection.
    pub(super) fn status(&self, counter: c_int) -> usize {
        let mut current: c_int = 0;
        let mut highest: c_int = 0;
        // SAFETY: the connection is open.
        unsafe {
            ffi::sqlite3_db_status(
                self.sqlite.handle(),
                counter,
                &raw mut current,
                &raw mut highest,
                0,
            )
        };
        current.max(0) as usize
    }
}
