//! Decides whether a statement gets an allocation, and what that costs it.

use std::ffi::c_int;

use crate::runtime::accounts::{Account, Accounts, UNTRACKED};
use crate::runtime::context;

/// Allocations of at least this size are charged as copies. That includes R*Tree nodes.
const MIN_COPY_BYTES: c_int = 256;

/// Copying this many bytes costs as much as scanning one.
const COPY_COST_DIVISOR: c_int = 2;

/// One byte of a small allocation costs as much as scanning this many.
const SMALL_COST_FACTOR: c_int = 4;

/// Small allocations are free up to this total, since a connection's free lists serve some of them.
const FREE_SMALL_BYTES: i64 = 1 << 20;

/// sqlite-vec does not handle every failed allocation. So a statement that has to stop may still
/// allocate this many bytes, which lasts until the progress handler ends it.
const OVERDRAFT_BYTES: i64 = 64 << 20;

/// The largest allocation of an overdraft, apart from a search's buffer: a vector parsed from JSON.
const MAX_OVERDRAFT_ALLOCATION: c_int = 1 << 20;

/// The sizes of SQLite's page sets, pages and statement journal. Their number depends on free pages
/// and earlier commands, so they are free, or cheap if a value could have that size.
const PAGER_SIZES: [c_int; 3] = [496, 512, 4096];

const JOURNAL_SIZE: c_int = 65_544;

impl Accounts {
    pub(crate) fn take(&mut self, bytes: c_int, charge: impl FnOnce(c_int) -> bool) -> Option<u32> {
        let granted = self.granted;
        let Some(account) = self.current() else { return Some(UNTRACKED) };
        if !granted && super::stack::remaining().is_some_and(|left| left < account.stack_left) {
            account.refused = true;
            return None;
        }
        let class = account.class(bytes);
        let more = account.held[class] + i64::from(bytes);
        account.peak[class] = account.peak[class].max(more);
        let may_take = granted
            || more <= account.limit(class)
                && match cost(bytes, more) {
                    // The common case, several times per row.
                    0 => true,
                    cost => account.compiles || charge(cost),
                };
        if !may_take {
            account.refused = true;
            let may_overdraw = more <= account.limit(class) || account.search_buffer.is_some();
            if !(may_overdraw && account.overdraw(bytes)) {
                return None;
            }
        }
        if let Some(largest) = &mut account.search_buffer {
            *largest = bytes.max(*largest);
        }
        account.held[class] = more;
        Some(account.id)
    }
}

impl Account {
    /// Whether a statement that has to stop still gets this allocation.
    pub(crate) fn overdraw(&mut self, bytes: c_int) -> bool {
        self.overdrawn += i64::from(bytes.clamp(MIN_COPY_BYTES, MAX_OVERDRAFT_ALLOCATION));
        let may_be_buffer = self.search_buffer.is_some_and(|largest| bytes > largest);
        (bytes <= MAX_OVERDRAFT_ALLOCATION || may_be_buffer)
            && self.overdrawn <= OVERDRAFT_BYTES
            && context::has_added_modules()
    }
}

/// The cost of an allocation in scanned bytes, given the total `held` in its class.
fn cost(bytes: c_int, held: i64) -> c_int {
    match bytes {
        _ if PAGER_SIZES.contains(&bytes) => 0,
        JOURNAL_SIZE => bytes / 16,
        MIN_COPY_BYTES.. => bytes / COPY_COST_DIVISOR,
        _ if held > FREE_SMALL_BYTES => bytes * SMALL_COST_FACTOR,
        _ => 0,
    }
}
