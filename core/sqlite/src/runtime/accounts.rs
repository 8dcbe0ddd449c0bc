//! Counts the memory that a statement or command holds, by size class. See [`super::memory`].

use std::ffi::c_int;
use std::sync::atomic::{AtomicU32, Ordering};

/// A range of allocation sizes, and the total bytes of them that a statement may hold.
struct SizeClass {
    below: c_int,
    limit: i64,
}

const SIZE_CLASSES: [SizeClass; 4] = [
    // The nodes of expressions.
    SizeClass { below: 112, limit: 32 << 20 },
    // The pending terms of a full-text index, at least 128 bytes each. The largest document has
    // three million.
    SizeClass { below: 256, limit: 512 << 20 },
    // Trigger registers. The row list of a million-row DELETE takes a tenth of this.
    SizeClass { below: 8 << 10, limit: 256 << 20 },
    // A dozen values of the maximum size, and all compilation. A 1 MiB statement takes a tenth of
    // this.
    SizeClass { below: c_int::MAX, limit: 256 << 20 },
];

const ROW_LISTS: usize = 2;
const LARGE: usize = SIZE_CLASSES.len() - 1;

/// Allocation fails when less stack than this (in bytes), or less than half of the initial stack,
/// is left. That bounds SQLite's recursion, whose cleanup goes up to 1.7 times as deep. Writes have
/// enough stack never to reach it.
pub(crate) const STACK_LEFT: usize = 256 << 10;

/// The account ID of untracked allocations.
pub(crate) const UNTRACKED: u32 = 0;

#[derive(Clone, Copy)]
pub(crate) struct Account {
    /// Tags the account's allocations, so that only those are refunded to it.
    pub(crate) id: u32,
    /// All allocations count in the largest class.
    pub(crate) compiles: bool,
    pub(crate) held: [i64; SIZE_CLASSES.len()],
    /// The peak of `held` during the last statement.
    pub(crate) peak: [i64; SIZE_CLASSES.len()],
    pub(crate) refused: bool,
    /// See [`Account::overdraw`].
    pub(crate) overdrawn: i64,
    /// The largest allocation since the statement last started a vector search.
    pub(crate) search_buffer: Option<c_int>,
    /// See [`STACK_LEFT`].
    pub(crate) stack_left: usize,
    /// Multiplies the limit of the class that holds row lists.
    pub(crate) row_list_factor: i64,
}

impl Account {
    pub(crate) const NONE: Account = Account {
        id: UNTRACKED,
        compiles: false,
        held: [0; SIZE_CLASSES.len()],
        peak: [0; SIZE_CLASSES.len()],
        refused: false,
        overdrawn: 0,
        search_buffer: None,
        stack_left: STACK_LEFT,
        row_list_factor: 1,
    };

    pub(crate) fn class(&self, bytes: c_int) -> usize {
        let classes = if self.compiles { &[] } else { &SIZE_CLASSES[..LARGE] };
        classes.iter().position(|class| bytes < class.below).unwrap_or(LARGE)
    }

    pub(super) fn limit(&self, class: usize) -> i64 {
        SIZE_CLASSES[class].limit() * if class == ROW_LISTS { self.row_list_factor } else { 1 }
    }

    /// Whether usage was high enough that another node might exceed the limit.
    pub(crate) fn was_near_limit(&self) -> bool {
        self.refused
            || self.peak.iter().enumerate().any(|(class, peak)| *peak > self.limit(class) / 4)
    }
}

/// Which account is open.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ActiveAccount {
    Untracked,
    Statement,
    Command,
}

pub(crate) struct Accounts {
    pub(crate) open: ActiveAccount,
    /// Allocations are counted but never refused.
    pub(crate) granted: bool,
    /// For one compilation or read.
    pub(crate) statement: Account,
    /// For a whole command, since a full-text index buffers data across statements.
    pub(crate) command: Account,
    next_id: u32,
}

impl Accounts {
    pub(crate) const NONE: Accounts = Accounts {
        open: ActiveAccount::Untracked,
        granted: false,
        statement: Account::NONE,
        command: Account::NONE,
        next_id: 0,
    };

    pub(crate) fn new_account(&mut self, compiles: bool) -> Account {
        // Connections move between threads, so IDs are unique in the process. Threads take them in blocks.
        const BLOCK: u32 = 256;
        static NEXT_BLOCK: AtomicU32 = AtomicU32::new(UNTRACKED);
        let id = match self.next_id {
            next if next % BLOCK == 0 => NEXT_BLOCK.fetch_add(BLOCK, Ordering::Relaxed) + 1,
            next => next,
        };
        self.next_id = id.wrapping_add(1);
        Account { id, compiles, ..Account::NONE }
    }

    pub(crate) fn begin_command(&mut self) {
        self.command = self.new_account(false);
    }

    pub(crate) fn current(&mut self) -> Option<&mut Account> {
        match self.open {
            ActiveAccount::Untracked => None,
            ActiveAccount::Statement => Some(&mut self.statement),
            ActiveAccount::Command => Some(&mut self.command),
        }
    }

    pub(crate) fn refund(&mut self, bytes: c_int, id: u32) {
        for account in [&mut self.command, &mut self.statement] {
            if account.id == id {
                account.held[account.class(bytes)] -= i64::from(bytes);
            }
        }
    }
}

impl SizeClass {
    fn limit(&self) -> i64 {
        #[cfg(test)]
        return self.limit / LIMIT_DIVISOR.get();
        #[cfg(not(test))]
        self.limit
    }
}

#[cfg(test)]
thread_local! {
    /// Lowers all limits on this thread, so that tests reach them with small inputs.
    pub(crate) static LIMIT_DIVISOR: std::cell::Cell<i64> = const { std::cell::Cell::new(1) };
}
