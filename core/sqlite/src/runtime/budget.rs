//! The budget of a command that is applied, in steps.
//!
//! A clock cannot bound what a command does, since nodes differ in speed, and without any bound one
//! endless statement would hold up the whole cluster, again after each restart. A step is an
//! instruction of SQLite's virtual machine, or [`BYTES_PER_STEP`] bytes that one of our functions looks
//! at, or twice as many of a large value that is made.
//!
//! What an instruction does with a large value that is there already is not charged, where it neither
//! copies it into new memory nor calls a function of ours: comparing two of them, for one. Nothing tells
//! that from an honest statement, which holds a large parameter while it looks for its row. Nor are the pages
//! that it reads: how many these are depends on which ones are free, and that is not the same on each node.
//!
//! What virtual tables do for themselves counts as well, and that depends a little on what they have
//! in memory. So a command is given half of its budget first. If that is not enough, it is rolled back and
//! run on a connection that remembers nothing, with all of it, and that run decides (`command.rs`): nodes
//! that differ by less than half of the budget decide alike.

use std::cell::Cell;
use std::marker::PhantomData;

use rusqlite::{Connection, Statement, StatementStatus};

use crate::runtime::active_read::ActiveRead;
use crate::runtime::{error, memory};

/// Instructions from one look at the budget to the next.
pub(crate) const INSTRUCTIONS_PER_TICK: i32 = 1000;

/// What one command may use unless the content says otherwise: some seconds.
pub(crate) const DEFAULT_STEPS: u64 = 250_000_000;

/// About what is looked at in the time of an instruction.
pub(crate) const BYTES_PER_STEP: u64 = 16;

#[derive(Clone, Copy)]
struct BudgetState {
    left: u64,
    /// The budget was overdrawn, not only used up.
    spent: bool,
    /// Another bound was near that does not follow from the statement alone.
    near_limit: bool,
    /// What this run comes to counts.
    decisive: bool,
}

thread_local! {
    static PURSE: Cell<Option<BudgetState>> = const { Cell::new(None) };
    #[cfg(test)]
    static PRETEND: Cell<Option<u64>> = const { Cell::new(None) };
    #[cfg(all(test, not(debug_assertions)))]
    static USED: Cell<u64> = const { Cell::new(0) };
}

/// While it lives, what this thread runs is charged.
pub struct Budget {
    previous: Option<BudgetState>,
    not_send: PhantomData<*const ()>,
}

/// While it lives, what this thread runs is not charged: compiling, which some nodes have done
/// before, and what the node itself asks.
pub struct Free {
    previous: Option<BudgetState>,
    not_send: PhantomData<*const ()>,
}

/// Makes the statements that `conn` runs under a [`Budget`] stop when they have used it, or when
/// `must_end` says so.
pub fn install(
    conn: &mut Connection,
    mut must_end: impl FnMut() -> bool + Send + 'static,
) -> quorumlite_base::error::Result<()> {
    let must_end = move || !charge(INSTRUCTIONS_PER_TICK as u64) || must_end();
    conn.progress_handler(INSTRUCTIONS_PER_TICK, Some(must_end)).map_err(error::internal)
}

/// Takes steps from the budget of this thread, if there is one; false where it has too few.
pub(crate) fn charge(steps: u64) -> bool {
    let Some(mut state) = PURSE.get() else { return true };
    #[cfg(all(test, not(debug_assertions)))]
    USED.set(USED.get() + steps);
    let enough = state.left >= steps;
    state.left = state.left.saturating_sub(steps);
    state.spent |= !enough;
    PURSE.set(Some(state));
    enough
}

/// Pays for work within one instruction, where SQLite asks nobody whether to go on. False where it may not: the budget
/// has too few steps, or the read that it belongs to has ended.
pub(crate) fn pay(steps: u64) -> bool {
    charge(steps) && ActiveRead::goes_on_after(steps)
}

/// Takes what looking at so many bytes costs; false where the budget has too little.
pub(crate) fn charge_bytes(bytes: i32) -> bool {
    charge(u64::try_from(bytes).unwrap_or(0) / BYTES_PER_STEP)
}

/// Says that the command of this thread may have met another bound on another node.
pub(crate) fn mark_near_limit() {
    if let Some(state) = PURSE.get() {
        PURSE.set(Some(BudgetState { near_limit: true, ..state }));
    }
}

impl Budget {
    /// Begins to charge a command, which may use `steps`. `decisive`: it is not run again where it comes near
    /// to a bound.
    pub fn begin(steps: u64, decisive: bool) -> Self {
        #[cfg(test)]
        let steps = PRETEND.get().unwrap_or(steps);
        let state = BudgetState { left: steps, spent: false, near_limit: false, decisive };
        memory::begin_command();
        Budget { previous: PURSE.replace(Some(state)), not_send: PhantomData }
    }

    /// Begins to charge for `statement`, which is about to run. SQLite's ticks go on from where a
    /// compiled statement stopped the last time, which depends on what each node has in its cache.
    pub fn of(statement: &Statement<'_>) {
        statement.reset_status(StatementStatus::VmStep);
    }

    /// Whether more was wanted than there was.
    pub(crate) fn is_spent() -> bool {
        PURSE.get().is_some_and(|state| state.spent)
    }

    /// Whether the command came to the end of it, or so near to another bound that another node may have
    /// met that.
    pub(crate) fn was_near_limit() -> bool {
        PURSE.get().is_some_and(|state| state.near_limit || state.spent)
    }

    /// What is left of it.
    pub fn left() -> u64 {
        PURSE.get().map_or(0, |state| state.left)
    }

    /// Whether nothing will run again that comes near to a bound now.
    pub(crate) fn is_decisive() -> bool {
        PURSE.get().is_none_or(|state| state.decisive)
    }

    /// Lets nothing count while it lives.
    pub(crate) fn free() -> Free {
        Free { previous: PURSE.take(), not_send: PhantomData }
    }

    /// Gives the commands of this thread another budget.
    #[cfg(test)]
    pub(crate) fn pretend(steps: Option<u64>) {
        PRETEND.set(steps);
    }

    /// What this thread has used since the last call.
    #[cfg(all(test, not(debug_assertions)))]
    pub fn used() -> u64 {
        USED.take()
    }
}

impl Drop for Budget {
    fn drop(&mut self) {
        PURSE.set(self.previous);
    }
}

impl Drop for Free {
    fn drop(&mut self) {
        PURSE.set(self.previous);
    }
}
