//! Counts the memory that a statement or command holds, by size class. See [`super::memory`].

use std::ffi::c_int;
use std::sync::atomic::{AtomicU32, Ordering};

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
pub(crate) const STACK_LEFT: usize = 256 << 10;

/// The account of pieces that count nowhere.
pub(crate) const UNTRACKED: u32 = 0;

#[derive(Clone, Copy)]
pub(crate) struct Account {
    /// Its pieces are marked with this. What is given back of others was never taken from it.
    pub(crate) id: u32,
    /// All pieces are of the last kind.
    pub(crate) compiles: bool,
    pub(crate) held: [i64; SIZE_CLASSES.len()],
    /// The most that was held at once while the last statement ran.
    pub(crate) most: [i64; SIZE_CLASSES.len()],
    pub(crate) refused: bool,
    /// See [`STACK_LEFT`].
    pub(crate) stack_left: usize,
}

impl Account {
    pub(crate) const NONE: Account = Account {
        id: UNTRACKED,
        compiles: false,
        held: [0; SIZE_CLASSES.len()],
        most: [0; SIZE_CLASSES.len()],
        refused: false,
        stack_left: STACK_LEFT,
    };

    pub(crate) fn class(&self, bytes: c_int) -> usize {
        let classes = if self.compiles { &[] } else { &SIZE_CLASSES[..LARGE] };
        classes.iter().position(|class| bytes < class.below).unwrap_or(LARGE)
    }

    /// Whether so much was held that it may have been too much on another node.
    pub(crate) fn was_near_limit(&self) -> bool {
        self.refused
            || self.most.iter().zip(&SIZE_CLASSES).any(|(most, class)| *most > class.limit() / 4)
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
    /// Nothing is refused.
    pub(crate) granted: bool,
    /// Of what is compiled or read.
    pub(crate) statement: Account,
    /// Of all statements of the command: a full-text index may hold back what one of them has given it until the
    /// last has run.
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
        static TAKEN: AtomicU32 = AtomicU32::new(UNTRACKED);
        let id = match self.next_id {
            next if next % BLOCK == 0 => TAKEN.fetch_add(BLOCK, Ordering::Relaxed) + 1,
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

    pub(crate) fn take(&mut self, bytes: c_int, charge: impl FnOnce(c_int) -> bool) -> Option<u32> {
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
            || more <= SIZE_CLASSES[class].limit()
                && match cost(bytes, more) {
                    // Most pieces: this is called some times for each row.
                    0 => true,
                    cost => account.compiles || charge(cost),
                };
        if !may_take {
            account.refused = true;
            return None;
        }
        account.held[class] = more;
        Some(account.id)
    }

    pub(crate) fn refund(&mut self, bytes: c_int, id: u32) {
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
