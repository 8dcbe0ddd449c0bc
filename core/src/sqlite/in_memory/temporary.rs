//! [`Room`]: what the temporary files of nodes in memory may take.
//!
//! SQLite moves a large sort, and the tables behind DISTINCT, UNION and the like, into files so that they take no memory.
//! Here they do, and one statement over a few rows can make any amount of them. Whether a write comes to the bound may
//! depend on what else runs: such a node has no replica that could decide otherwise.

use std::ffi::c_int;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rusqlite::ffi;

use crate::error::{Error, ErrorKind};

/// What one statement may hold, in bytes.
const OF_STATEMENT: u64 = 512 << 20;
/// What all statements of a process may hold together, in bytes.
const OF_PROCESS: u64 = 1 << 30;

/// What a write beyond that is answered: an extended code of our own. It ends the statement, as a value that is too large
/// does. After `SQLITE_FULL` SQLite would end the transaction around it, too.
pub(in crate::sqlite) const NO_ROOM: c_int = ffi::SQLITE_TOOBIG | (0x51 << 8);

static HELD_BY_PROCESS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// A statement has its thread to itself, and its temporary files end with it.
    static HELD_BY_THREAD: Arc<AtomicU64> = Arc::default();
}

/// The share of one file; given back when it goes.
pub(super) struct Room {
    statement: Arc<AtomicU64>,
    bytes: u64,
}

impl Room {
    /// None yet, for the statement that runs on this thread.
    pub(super) fn new() -> Room {
        Room { statement: HELD_BY_THREAD.try_with(Arc::clone).unwrap_or_default(), bytes: 0 }
    }

    /// Makes it `bytes` at least; false where that is too much.
    pub(super) fn grow_to(&mut self, bytes: u64) -> bool {
        let more = bytes.saturating_sub(self.bytes);
        let within = |held: u64| Some(held + more).filter(|held| *held <= OF_PROCESS);
        if self.statement.load(Ordering::Relaxed) + more > OF_STATEMENT
            || HELD_BY_PROCESS.fetch_update(Ordering::Relaxed, Ordering::Relaxed, within).is_err()
        {
            return false;
        }
        self.statement.fetch_add(more, Ordering::Relaxed);
        self.bytes += more;
        true
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.statement.fetch_sub(self.bytes, Ordering::Relaxed);
        HELD_BY_PROCESS.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The error of a statement that was answered [`NO_ROOM`].
pub(in crate::sqlite) fn no_room() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_MUCH_MEMORY",
        format!(
            "the statement sorts, or sets aside, more than a node in memory has room for ({} MiB, and {} MiB for all \
             that run in this process): let it work on fewer rows or columns at once, give it an index, or open a \
             directory, where this goes to the disk",
            OF_STATEMENT >> 20,
            OF_PROCESS >> 20
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_has_a_bound_and_all_have_one_together() {
        let of_another = || std::thread::spawn(Room::new).join().unwrap();
        let (mut one, mut two) = (Room::new(), Room::new());
        assert!(one.grow_to(OF_STATEMENT - 10) && one.grow_to(5) && two.grow_to(10));
        assert!(!two.grow_to(11), "both are of one statement");
        let (mut second, mut third) = (of_another(), of_another());
        assert!(second.grow_to(OF_STATEMENT / 2));
        assert!(!third.grow_to(OF_STATEMENT / 2 + 1), "all together");
        drop(one);
        assert!(third.grow_to(OF_STATEMENT / 2 + 1) && two.grow_to(11));
    }
}
