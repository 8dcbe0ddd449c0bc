//! The step budget of a replicated command.
//!
//! A time limit would differ between nodes, and without a limit one statement could stall the
//! cluster. A step is one virtual machine instruction, [`BYTES_PER_STEP`] bytes scanned by one of
//! our functions, or twice as many bytes of a new large value.
//!
//! Two things are free. One is work on existing values, such as comparisons, which cannot be told
//! apart from holding a large parameter. The other is page reads, whose number differs between
//! nodes.
//!
//! The cost of virtual tables varies with their caches. So a command first gets half of its budget.
//! If that runs out, it reruns on a cold connection with the whole budget, and that run decides.
//! Nodes whose costs differ by less than half of the budget therefore agree.

use quorumlite_base::error::{Error, ErrorKind};
use rusqlite::{Connection, Statement, StatementStatus};

use crate::runtime::active_read::ActiveRead;
use crate::runtime::context::{BudgetState, Scoped};
use crate::runtime::limits::INSTRUCTIONS_PER_TICK;
use crate::runtime::{context, error, hidden_failures};

/// The default budget of a command: several seconds.
pub(crate) const DEFAULT_STEPS: u64 = 250_000_000;

/// Roughly the bytes scanned in the time of one instruction.
pub(crate) const BYTES_PER_STEP: u64 = 16;

/// What a long-running statement may spend on each page of the database: about 50 steps for each
/// of the smallest rows, and 500 for typical ones.
pub(crate) const STEPS_PER_PAGE: u64 = 20_000;

/// Sets this thread's budget until dropped.
pub(crate) struct Budget {
    _scope: Scoped<Option<BudgetState>>,
}

/// Interrupts statements on `conn` when their [`Budget`] runs out or `should_stop` returns true.
pub(crate) fn install(
    conn: &mut Connection,
    mut should_stop: impl FnMut() -> bool + Send + 'static,
) -> quorumlite_base::error::Result<()> {
    let should_stop =
        move || !charge(INSTRUCTIONS_PER_TICK as u64) || hidden_failures::note_stop(should_stop());
    conn.progress_handler(INSTRUCTIONS_PER_TICK, Some(should_stop)).map_err(error::internal)
}

/// Charges this thread's budget, if any. Returns false if it is exceeded.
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

/// Charges for work within one instruction. False if the budget is exhausted or the read has ended.
pub(crate) fn charge_work(steps: u64) -> bool {
    charge(steps) && ActiveRead::continues_after(steps)
}

/// Charges for scanning `bytes`. Returns false if the budget is exceeded.
pub(crate) fn charge_bytes(bytes: i32) -> bool {
    charge(u64::try_from(bytes).unwrap_or(0) / BYTES_PER_STEP)
}

/// Extends the budget from its reserve, because the statement has written a page.
pub(crate) fn credit_page() {
    if let Some(state) = context::with(|c| c.budget.get()) {
        let steps = state.reserve.min(STEPS_PER_PAGE);
        let (left, reserve) = (state.left + steps, state.reserve - steps);
        context::with(|c| c.budget.set(Some(BudgetState { left, reserve, ..state })));
    }
}

/// Records that the command might exceed a limit on another node.
pub(crate) fn mark_near_limit() {
    if let Some(state) = context::with(|c| c.budget.get()) {
        context::with(|c| c.budget.set(Some(BudgetState { near_limit: true, ..state })));
    }
}

impl Budget {
    /// Starts a command's budget of `steps`. A `decisive` run is not repeated near a limit.
    pub(crate) fn begin(steps: u64, decisive: bool) -> Self {
        #[cfg(test)]
        let steps = context::with(|c| c.injected_budget.get()).unwrap_or(steps);
        let state =
            BudgetState { left: steps, reserve: 0, spent: false, near_limit: false, decisive };
        context::with(|c| c.accounts.borrow_mut().begin_command());
        Budget { _scope: context::scoped(|c| &c.budget, Some(state)) }
    }

    /// Sets the reserve for [`credit_page`]. Only for speculative execution, as the number of
    /// written pages differs between nodes.
    pub(crate) fn with_reserve(self, reserve: u64) -> Self {
        context::with(|c| c.budget.update(|state| Some(BudgetState { reserve, ..state? })));
        self
    }

    /// Resets the instruction count of `statement`, which would otherwise depend on the statement
    /// cache.
    pub(crate) fn reset_steps(statement: &Statement<'_>) {
        statement.reset_status(StatementStatus::VmStep);
    }

    /// Whether the budget was exceeded.
    pub(crate) fn is_spent() -> bool {
        context::with(|c| c.budget.get()).is_some_and(|state| state.spent)
    }

    /// Whether the command exceeded its budget or came near another limit.
    pub(crate) fn was_near_limit() -> bool {
        context::with(|c| c.budget.get()).is_some_and(|state| state.near_limit || state.spent)
    }

    /// The remaining steps, including the reserve.
    pub(crate) fn left() -> u64 {
        context::with(|c| c.budget.get()).map_or(0, |state| state.left + state.reserve)
    }

    /// Whether this run's result counts even near a limit.
    pub(crate) fn is_decisive() -> bool {
        context::with(|c| c.budget.get()).is_none_or(|state| state.decisive)
    }

    /// Suspends charging, for compilation and internal statements.
    pub(crate) fn suspend() -> Self {
        Budget { _scope: context::scoped(|c| &c.budget, None) }
    }

    /// Overrides the budget of this thread's commands.
    #[cfg(test)]
    pub(crate) fn inject(steps: Option<u64>) {
        context::with(|c| c.injected_budget.set(steps));
    }

    /// The steps charged on this thread since the last call.
    #[cfg(all(test, not(debug_assertions)))]
    pub fn used() -> u64 {
        context::with(|c| c.steps_used.take())
    }
}

pub(crate) fn too_long() -> Error {
    Error::new(
        ErrorKind::Sql,
        "SQL_TOO_LONG",
        "the statement exceeds the step budget for writes and transactions: split it into several, \
         use fewer or smaller values, run a long query outside a transaction, or allow more with \
         PRAGMA quorumlite_write_steps",
    )
}
