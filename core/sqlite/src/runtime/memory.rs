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

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::runtime::active_read::ActiveRead;
use crate::runtime::budget;
use crate::runtime::budget::BYTES_PER_STEP;

/// Pieces of less than so many bytes, but not of the kind before, and how many bytes of them one statement may
/// hold.
struct SizeClass {
    below: c_int,
    limit: i64,
}

const SIZE_CLASSES: [SizeClass; 4] = [
    // The nodes of expressions.
    SizeClass { below: 112, limit: 32 << 20 },
    // The words that a full-text index has yet to write, 128 bytes at least: the largest document has three
    // million, if no two are equal.
    SizeClass { below: 256, limit: 512 << 20 },
    // The registers of triggers. The list of rows that a DELETE is to come to takes a tenth for a million.
    SizeClass { below: 8 << 10, limit: 256 << 20 },
    // A dozen values of the largest size; and whatever is compiled, of which a text of 1 MiB takes a tenth.
    SizeClass { below: c_int::MAX, limit: 256 << 20 },
];
const LARGE: usize = SIZE_CLASSES.len() - 1;

/// From this size on each piece is charged, as something that is copied: so is a node of an R*Tree that a search
/// looks at.
const COPIED_FROM: c_int = 256;

/// So many bytes of it, which are copied, cost as much as one that is looked at.
const COPIED: c_int = 2;

/// A byte of a smaller piece, each of which is filled by hand, costs as much as so many.
const FILLED: c_int = 4;

/// So much in smaller pieces is not charged: what a row needs comes and goes, some of it from the lists of
/// free pieces that a connection keeps.
const NOT_CHARGED: i64 = 1 << 20;

/// With less of its stack left, in bytes, or less than half of what it had, a thread is refused memory: SQLite has no bound
/// on how deep it calls itself while it puts views in their places, but asks for memory on the way. To free what it has
/// made it goes up to 1.7 times as deep. Writes never come to that: they have the stack for all that SQLite allows.
const STACK_LEFT: usize = 256 << 10;

/// For a piece of this size a read has to be still wanted. SQLite holds no lock of the process when it takes one.
const WANTED_FROM: c_int = 16 << 10;

/// The account of pieces that count nowhere.
pub(crate) const UNTRACKED: u32 = 0;

#[derive(Clone, Copy)]
struct Account {
    /// Its pieces are marked with this. What is given back of others was never taken from it.
    id: u32,
    /// All pieces are of the last kind.
    compiles: bool,
    held: [i64; SIZE_CLASSES.len()],
    /// The most that was held at once while the last statement ran.
    most: [i64; SIZE_CLASSES.len()],
    refused: bool,
    /// See [`STACK_LEFT`].
    stack_left: usize,
}

impl Account {
    const NONE: Account = Account {
        id: UNTRACKED,
        compiles: false,
        held: [0; SIZE_CLASSES.len()],
        most: [0; SIZE_CLASSES.len()],
        refused: false,
        stack_left: STACK_LEFT,
    };

    fn new(compiles: bool) -> Account {
        // Connections go from thread to thread, so each thread has numbers that no other has: many at a time.
        const AT_A_TIME: u32 = 256;
        static GIVEN: AtomicU32 = AtomicU32::new(UNTRACKED);
        thread_local!(static NEXT: Cell<u32> = const { Cell::new(0) });
        let id = match NEXT.get() {
            next if next % AT_A_TIME == 0 => GIVEN.fetch_add(AT_A_TIME, Ordering::Relaxed) + 1,
            next => next,
        };
        NEXT.set(id.wrapping_add(1));
        Account { id, compiles, ..Account::NONE }
    }

    fn class(&self, bytes: c_int) -> usize {
        let classes = if self.compiles { &[] } else { &SIZE_CLASSES[..LARGE] };
        classes.iter().position(|class| bytes < class.below).unwrap_or(LARGE)
    }

    /// Whether so much was held that it may have been too much on another node.
    fn was_near_limit(&self) -> bool {
        self.refused
            || self.most.iter().zip(&SIZE_CLASSES).any(|(most, class)| *most > class.limit / 4)
    }
}

/// Which account is open.
#[derive(Clone, Copy, PartialEq)]
enum ActiveAccount {
    Untracked,
    Statement,
    Command,
}

struct Accounts {
    open: ActiveAccount,
    /// Nothing is refused.
    granted: bool,
    /// Of what is compiled or read.
    statement: Account,
    /// Of all statements of the command: a full-text index may hold back what one of them has given it until the
    /// last has run.
    command: Account,
}

thread_local! {
    static ACCOUNTS: RefCell<Accounts> = const {
        RefCell::new(Accounts {
            open: ActiveAccount::Untracked,
            granted: false,
            statement: Account::NONE,
            command: Account::NONE,
        })
    };
}

impl Accounts {
    fn current(&mut self) -> Option<&mut Account> {
        match self.open {
            ActiveAccount::Untracked => None,
            ActiveAccount::Statement => Some(&mut self.statement),
            ActiveAccount::Command => Some(&mut self.command),
        }
    }

    fn take(&mut self, bytes: c_int) -> Option<u32> {
        let granted = self.granted;
        let Some(account) = self.current() else { return Some(UNTRACKED) };
        if !granted && stacker::remaining_stack().is_some_and(|left| left < account.stack_left) {
            account.refused = true;
            return None;
        }
        let class = account.class(bytes);
        let more = account.held[class] + i64::from(bytes);
        account.most[class] = account.most[class].max(more);
        let may_take = granted
            || more <= SIZE_CLASSES[class].limit
                && match cost(bytes, more) {
                    // Most pieces: this is called some times for each row.
                    0 => true,
                    cost => account.compiles || budget::charge_bytes(cost),
                };
        if !may_take {
            account.refused = true;
            return None;
        }
        account.held[class] = more;
        Some(account.id)
    }

    fn refund(&mut self, bytes: c_int, id: u32) {
        for account in [&mut self.command, &mut self.statement] {
            if account.id == id {
                account.held[account.class(bytes)] -= i64::from(bytes);
            }
        }
    }
}

/// Of these sizes SQLite takes pieces for the pages of its file: sets of pages, the journal of a statement, a page.
/// How many depends on which pages are free and on what ran before in the transaction, so they cost nothing, and the largest
/// little: a value may have that size.
const OF_PAGES: [c_int; 3] = [496, 512, 4096];
const OF_JOURNAL: c_int = 65_544;

/// What a piece costs, in bytes that are looked at, where so much is held of its kind.
fn cost(bytes: c_int, held: i64) -> c_int {
    match bytes {
        _ if OF_PAGES.contains(&bytes) => 0,
        OF_JOURNAL => bytes / 16,
        COPIED_FROM.. => bytes / COPIED,
        _ if held > NOT_CHARGED => bytes * FILLED,
        _ => 0,
    }
}

/// Takes a piece from the account that is open on this thread, and says which it is; none where it refuses.
pub(crate) fn take(bytes: c_int) -> Option<u32> {
    if bytes >= WANTED_FROM && has_ended(bytes) {
        return None;
    }
    ACCOUNTS.with_borrow_mut(|accounts| accounts.take(bytes))
}

/// Whether the statement that wants `bytes` belongs to a read that has ended.
#[cold]
fn has_ended(bytes: c_int) -> bool {
    let runs = ACCOUNTS.with_borrow_mut(|accounts| {
        !accounts.granted && accounts.current().is_some_and(|account| !account.compiles)
    });
    // With nothing borrowed: the caller's code may be asked, and may read as well.
    runs && !ActiveRead::goes_on_after(u64::from(bytes.unsigned_abs()) / BYTES_PER_STEP)
}

/// Gives a piece back to the account that it was taken from.
pub(crate) fn refund(bytes: c_int, id: u32) {
    if id != UNTRACKED {
        ACCOUNTS.with_borrow_mut(|accounts| accounts.refund(bytes, id));
    }
}

/// Begins the account of a command.
pub(crate) fn begin_command() {
    ACCOUNTS.with_borrow_mut(|accounts| accounts.command = Account::new(false));
}

/// Does `look`, which looks at a value that is there already, without refusing it memory: SQLite may have to move
/// a text to put a NUL after it, and who asks for a text cannot be told that there is none.
pub(crate) fn granted<T>(look: impl FnOnce() -> T) -> T {
    let set = |granted| {
        ACCOUNTS.with_borrow_mut(|accounts| std::mem::replace(&mut accounts.granted, granted))
    };
    let before = set(true);
    let seen = look();
    set(before);
    seen
}

/// Whether the statement of this thread wanted more than it may have.
pub(crate) fn was_refused() -> bool {
    ACCOUNTS.with_borrow_mut(|accounts| accounts.current().is_some_and(|account| account.refused))
}

thread_local! {
    static LACKED: Cell<bool> = const { Cell::new(false) };
}

/// The system has no memory for this thread.
pub(crate) fn lack() {
    LACKED.set(true);
}

/// Whether the system had none for the statement of this thread. SQLite says so of itself, too, where something would be
/// larger than it can be, and that is the same on every node.
pub(crate) fn was_exhausted() -> bool {
    LACKED.get()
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
        LACKED.set(false);
        ACCOUNTS.with_borrow_mut(|accounts| {
            let stack_left = stacker::remaining_stack().map_or(0, |left| left / 2).max(STACK_LEFT);
            let previous = MemoryLimit {
                open: std::mem::replace(&mut accounts.open, open),
                statement: accounts.statement,
                not_send: PhantomData,
            };
            match open {
                ActiveAccount::Untracked => {}
                ActiveAccount::Statement => accounts.statement = Account::new(compiles),
                ActiveAccount::Command if accounts.command.id == UNTRACKED => {
                    accounts.command = Account::new(false);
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
        ACCOUNTS.with_borrow_mut(|accounts| accounts.current().map_or(0, most))
    }

    /// Whether it came near to that: the same on another node may depend on what is in its caches.
    pub(crate) fn was_near_limit(&self) -> bool {
        ACCOUNTS.with_borrow_mut(|accounts| accounts.current().is_some_and(|a| a.was_near_limit()))
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let was_near_limit = ACCOUNTS.with_borrow_mut(|accounts| {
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
