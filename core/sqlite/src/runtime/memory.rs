//! What one statement may take of the process's memory.
//!
//! Nothing in SQLite bounds what compiling a statement takes (views, subqueries and generated columns
//! that name another twice double it each time), nor how large some values grow before they are
//! found to be too large. Such a statement would end every replica, and end it again after each
//! restart. So SQLite's allocator asks here (`allocator.rs`): beyond its allowance a statement is told that
//! there is no memory, which SQLite handles everywhere, and [`was_refused`] says that it was we.
//!
//! While a statement runs, pieces count by their size, each kind with a limit of its own: small ones, of which
//! ALTER and the pragmas about columns make views; the words of a full-text index; those of a middle size, since
//! each place in a trigger that fires another one keeps its registers until the statement ends, for each way
//! that leads there, and triggers that write twice into the next table double them; and large ones, which are
//! values. Only the page cache does not count: what is in it is not the same on each node.
//!
//! What a write holds depends a little on what a connection remembers: a full-text index, for one, keeps the
//! table of its words as large as it has become. So one that comes near to a limit is run again on a connection
//! that remembers nothing, as one that comes near to the end of its budget, and that run decides.
//!
//! A read that has ended gets no large piece any more. That reaches what copies much within one instruction, where
//! SQLite does not look whether it was interrupted.

use std::ffi::c_int;
use std::marker::PhantomData;

use crate::runtime::accounts::{Account, ActiveAccount, STACK_LEFT, UNTRACKED};
use crate::runtime::active_read::ActiveRead;
use crate::runtime::budget::BYTES_PER_STEP;
use crate::runtime::{budget, context};

/// For a piece of this size a read has to be still wanted. SQLite holds no lock of the process when it takes one.
const WANTED_FROM: c_int = 16 << 10;

/// Takes a piece from the account that is open on this thread, and says which it is; none where it refuses.
pub(crate) fn take(bytes: c_int) -> Option<u32> {
    if bytes >= WANTED_FROM && has_ended(bytes) {
        return None;
    }
    context::with(|c| c.accounts.borrow_mut().take(bytes, budget::charge_bytes))
}

/// Whether the statement that wants `bytes` belongs to a read that has ended.
#[cold]
fn has_ended(bytes: c_int) -> bool {
    let runs = context::with(|c| {
        let accounts = &mut *c.accounts.borrow_mut();
        !accounts.granted && accounts.current().is_some_and(|account| !account.compiles)
    });
    // With nothing borrowed: the caller's code may be asked, and may read as well.
    runs && !ActiveRead::goes_on_after(u64::from(bytes.unsigned_abs()) / BYTES_PER_STEP)
}

/// Gives a piece back to the account that it was taken from.
pub(crate) fn refund(bytes: c_int, id: u32) {
    if id != UNTRACKED {
        context::with(|c| c.accounts.borrow_mut().refund(bytes, id));
    }
}

/// Does `look`, which looks at a value that is there already, without refusing it memory: SQLite may have to move
/// a text to put a NUL after it, and who asks for a text cannot be told that there is none.
pub(crate) fn granted<T>(look: impl FnOnce() -> T) -> T {
    let set = |granted| {
        context::with(|c| {
            let accounts = &mut *c.accounts.borrow_mut();
            std::mem::replace(&mut accounts.granted, granted)
        })
    };
    let before = set(true);
    let seen = look();
    set(before);
    seen
}

/// Whether the statement of this thread wanted more than it may have.
pub(crate) fn was_refused() -> bool {
    context::with(|c| c.accounts.borrow_mut().current().is_some_and(|account| account.refused))
}

/// The system has no memory for this thread.
pub(crate) fn lack() {
    context::with(|c| c.out_of_memory.set(true));
}

/// Whether the system had none for the statement of this thread. SQLite says so of itself, too, where something would be
/// larger than it can be, and that is the same on every node.
pub(crate) fn was_exhausted() -> bool {
    context::with(|c| c.out_of_memory.get())
}

/// While it lives, this thread's statement has an allowance.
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

    /// For running one; `writes`: on the account of the command. What it takes is charged too, where there is a budget.
    pub(crate) fn running(writes: bool) -> Self {
        Self::open(if writes { ActiveAccount::Command } else { ActiveAccount::Statement }, false)
    }

    /// No bound, whatever holds around it: for what the node itself asks.
    pub(crate) fn unbounded() -> Self {
        Self::open(ActiveAccount::Untracked, false)
    }

    fn open(open: ActiveAccount, compiles: bool) -> Self {
        context::with(|c| c.out_of_memory.set(false));
        context::with(|c| {
            let accounts = &mut *c.accounts.borrow_mut();
            let stack_left = stacker::remaining_stack().map_or(0, |left| left / 2).max(STACK_LEFT);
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
                    accounts.command.most = accounts.command.held;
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

    /// The most that was held at once, in bytes.
    pub(crate) fn most(&self) -> i64 {
        let most = |account: &mut Account| account.most.iter().sum();
        context::with(|c| c.accounts.borrow_mut().current().map_or(0, most))
    }

    /// Whether it came near to that: the same on another node may depend on what is in its caches.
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
