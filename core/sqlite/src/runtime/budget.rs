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

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::{Connection, Statement, StatementStatus};

use crate::runtime::active_read::ActiveRead;
use crate::runtime::context::{BudgetState, Scoped};
use crate::runtime::limits::INSTRUCTIONS_PER_TICK;
use crate::runtime::{context, error};

/// What one command may use unless the content says otherwise: some seconds.
pub(crate) const DEFAULT_STEPS: u64 = 250_000_000;

/// About what is looked at in the time of an instruction.
pub(crate) const BYTES_PER_STEP: u64 = 16;

/// While it lives, what this thread runs is charged.
pub struct Budget {
    _scope: Scoped<Option<BudgetState>>,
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
    let Some(mut state) = context::with(|c| c.budget.get()) else { return true };
    #[cfg(all(test, not(debug_assertions)))]
    context::with(|c| c.steps_used.update(|used| used + steps));
    let enough = state.left >= steps;
    state.left = state.left.saturating_sub(steps);
    state.spent |= !enough;
    context::with(|c| c.budget.set(Some(state)));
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
    if let Some(state) = context::with(|c| c.budget.get()) {
        context::with(|c| c.budget.set(Some(BudgetState { near_limit: true, ..state })));
    }
}

impl Budget {
    /// Begins to charge a command, which may use `steps`. `decisive`: it is not run again where it comes near
    /// to a bound.
    pub fn begin(steps: u64, decisive: bool) -> Self {
        #[cfg(test)]
        let steps = context::with(|c| c.injected_budget.get()).unwrap_or(steps);
        let state = BudgetState { left: steps, spent: false, near_limit: false, decisive };
        context::with(|c| c.accounts.borrow_mut().begin_command());
        Budget { _scope: context::scoped(|c| &c.budget, Some(state)) }
    }

    /// Begins to charge for `statement`, which is about to run. SQLite's ticks go on from where a
    /// compiled statement stopped the last time, which depends on what each node has in its cache.
    pub fn of(statement: &Statement<'_>) {
        statement.reset_status(StatementStatus::VmStep);
    }

    /// Whether more was wanted than there was.
    pub(crate) fn is_spent() -> bool {
        context::with(|c| c.budget.get()).is_some_and(|state| state.spent)
    }

    /// Whether the command came to the end of it, or so near to another bound that another node may have
    /// met that.
    pub(crate) fn was_near_limit() -> bool {
        context::with(|c| c.budget.get()).is_some_and(|state| state.near_limit || state.spent)
    }

    /// What is left of it.
    pub fn left() -> u64 {
        context::with(|c| c.budget.get()).map_or(0, |state| state.left)
    }

    /// Whether nothing will run again that comes near to a bound now.
    pub(crate) fn is_decisive() -> bool {
        context::with(|c| c.budget.get()).is_none_or(|state| state.decisive)
    }

    /// Lets nothing count while it lives.
    pub(crate) fn free() -> Self {
        Budget { _scope: context::scoped(|c| &c.budget, None) }
    }

    /// Gives the commands of this thread another budget.
    #[cfg(test)]
    pub(crate) fn pretend(steps: Option<u64>) {
        context::with(|c| c.injected_budget.set(steps));
    }

    /// What this thread has used since the last call.
    #[cfg(all(test, not(debug_assertions)))]
    pub fn used() -> u64 {
        context::with(|c| c.steps_used.take())
    }
}

pub fn too_long() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_LONG",
        "the write takes longer than a replicated one may: split it into several, let it work on \
         fewer or smaller values, read with query() and write the result, or allow more with PRAGMA \
         quorumlite_write_steps",
    )
}
