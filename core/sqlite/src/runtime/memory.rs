//! Limits the memory of one statement.
//!
//! A statement that exhausted memory would crash every replica, again after each restart. So the
//! allocator fails allocations beyond the limit, which SQLite handles everywhere, and
//! [`was_refused`] tells that from real exhaustion.
//!
//! Each size class has its own limit. The page cache is not counted, because it differs between
//! nodes. A write's usage varies a little with the connection's caches, so one that comes near a
//! limit reruns on a cold connection, and that run decides.
//!
//! A cancelled read gets no more large allocations. That ends long instructions, in which SQLite
//! does not check for interrupts.

use std::ffi::c_int;
use std::marker::PhantomData;

use crate::runtime::accounts::{Account, ActiveAccount, STACK_LEFT, UNTRACKED};
use crate::runtime::active_read::ActiveRead;
use crate::runtime::budget::BYTES_PER_STEP;
use crate::runtime::{budget, context};

/// Allocations of at least this size check for cancellation. SQLite holds no global lock during
/// them.
const CANCELLABLE_FROM: c_int = 16 << 10;

/// Charges an allocation to the active account and returns its ID, or `None` if it is refused.
pub(crate) fn take(bytes: c_int) -> Option<u32> {
    if bytes >= CANCELLABLE_FROM
        && has_ended(bytes)
        && with_account(|a| a.overdraw(bytes)) != Some(true)
    {
        return None;
    }
    context::with(|c| c.accounts.borrow_mut().take(bytes, budget::charge_bytes))
}

fn with_account<T>(f: impl FnOnce(&mut Account) -> T) -> Option<T> {
    context::with(|c| c.accounts.borrow_mut().current().map(f))
}

/// Records the start of a vector search. Returns false if the statement has to stop instead.
pub(crate) fn begin_search() -> bool {
    let begin = |account: &mut Account| {
        account.search_buffer = Some(0);
        account.overdrawn == 0
    };
    with_account(begin).unwrap_or(true)
}

/// The bytes in one chunk of the running vector search.
pub(crate) fn search_buffer() -> Option<c_int> {
    with_account(|account| account.search_buffer).flatten()
}

/// Whether the allocation belongs to a read that was cancelled or timed out.
#[cold]
fn has_ended(bytes: c_int) -> bool {
    let runs = context::with(|c| {
        let accounts = &mut *c.accounts.borrow_mut();
        !accounts.granted && accounts.current().is_some_and(|account| !account.compiles)
    });
    // Nothing may be borrowed here: the cancellation callback may start a read.
    runs && !ActiveRead::continues_after(u64::from(bytes.unsigned_abs()) / BYTES_PER_STEP)
}

/// Refunds an allocation to the account that was charged.
pub(crate) fn refund(bytes: c_int, id: u32) {
    if id != UNTRACKED {
        context::with(|c| c.accounts.borrow_mut().refund(bytes, id));
    }
}

/// Runs `work` without refusing memory. Reading a text may allocate for its terminator, and cannot
/// report failure.
pub(crate) fn without_limit<T>(work: impl FnOnce() -> T) -> T {
    let set = |granted| {
        context::with(|c| {
            let accounts = &mut *c.accounts.borrow_mut();
            std::mem::replace(&mut accounts.granted, granted)
        })
    };
    let before = set(true);
    let result = work();
    set(before);
    result
}

/// Raises the current command's limit on lists of rowids. With triggers or foreign keys, SQLite keeps
/// 24 bytes for each row that a DELETE removes: 1 GiB, or 44 million rows, during speculative
/// execution. Apply allows twice as much, so that the statement is sure to fit again.
pub(crate) fn allow_long_row_lists(is_speculative: bool) {
    let factor = if is_speculative { 4 } else { 8 };
    context::with(|c| c.accounts.borrow_mut().command.row_list_factor = factor);
}

/// Whether this thread's statement exceeded its memory limit.
pub(crate) fn was_refused() -> bool {
    context::with(|c| c.accounts.borrow_mut().current().is_some_and(|account| account.refused))
}

/// Records that the system allocator failed.
pub(crate) fn mark_exhausted() {
    context::with(|c| c.out_of_memory.set(true));
}

/// Whether the system allocator failed. SQLite also reports SQLITE_NOMEM for oversized requests,
/// which is deterministic.
pub(crate) fn was_exhausted() -> bool {
    context::with(|c| c.out_of_memory.get())
}

/// Limits the memory of this thread's statement until dropped.
pub(crate) struct MemoryLimit {
    open: ActiveAccount,
    statement: Account,
    not_send: PhantomData<*const ()>,
}

impl MemoryLimit {
    /// For compiling a statement.
    pub(crate) fn compiling() -> Self {
        Self::open(ActiveAccount::Statement, true)
    }

    /// For running a statement. Writes use the command's account. Allocations also cost steps.
    pub(crate) fn running(writes: bool) -> Self {
        Self::open(if writes { ActiveAccount::Command } else { ActiveAccount::Statement }, false)
    }

    /// Suspends the limit, for internal statements.
    pub(crate) fn unbounded() -> Self {
        Self::open(ActiveAccount::Untracked, false)
    }

    fn open(open: ActiveAccount, compiles: bool) -> Self {
        context::with(|c| c.out_of_memory.set(false));
        context::with(|c| {
            let accounts = &mut *c.accounts.borrow_mut();
            let stack_left = super::stack::remaining().map_or(0, |left| left / 2).max(STACK_LEFT);
            let previous = MemoryLimit {
                open: std::mem::replace(&mut accounts.open, open),
                statement: accounts.statement,
                not_send: PhantomData,
            };
            match open {
                ActiveAccount::Untracked => {}
                ActiveAccount::Statement => accounts.statement = accounts.new_account(compiles),
                ActiveAccount::Command if accounts.command.id == UNTRACKED => {
                    accounts.begin_command();
                }
                ActiveAccount::Command => {
                    accounts.command.refused = false;
                    (accounts.command.overdrawn, accounts.command.search_buffer) = (0, None);
                    accounts.command.peak = accounts.command.held;
                }
            }
            if let Some(account) = accounts.current() {
                account.stack_left = stack_left;
            }
            previous
        })
    }

    /// As [`was_refused`].
    pub(crate) fn was_refused(&self) -> bool {
        was_refused()
    }

    /// The peak usage in bytes, summed over the size classes.
    pub(crate) fn peak(&self) -> i64 {
        let peak = |account: &mut Account| account.peak.iter().sum();
        context::with(|c| c.accounts.borrow_mut().current().map_or(0, peak))
    }

    /// Whether a node with different caches might have exceeded the limit.
    pub(crate) fn was_near_limit(&self) -> bool {
        context::with(|c| c.accounts.borrow_mut().current().is_some_and(|a| a.was_near_limit()))
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let was_near_limit = context::with(|c| {
            let accounts = &mut *c.accounts.borrow_mut();
            let was_near_limit =
                accounts.open == ActiveAccount::Command && accounts.command.was_near_limit();
            accounts.open = self.open;
            accounts.statement = self.statement;
            was_near_limit
        });
        if was_near_limit {
            budget::mark_near_limit();
        }
    }
}
