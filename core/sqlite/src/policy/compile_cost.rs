//! [`CompileCost`]: limits compilation by counting authorizer calls.

use std::ffi::c_int;

use rusqlite::ffi;

use crate::runtime::context;
use crate::runtime::context::{CompileCounters, Scoped};

/// The limit per statement, plus one for each byte of its text.
const MAX_AUTHORIZER_CALLS: usize = 20_000;

/// SQLite refuses views nested a thousand deep, but only if their columns are not cached.
const MANY_SELECTS: usize = 500;

/// While this guard is alive, the authorizer counts its calls and denies all beyond the limit. Each
/// use of a view counts again, so this measures the expanded statement.
pub(crate) struct CompileCost {
    limit: usize,
    _scope: Scoped<Option<CompileCounters>>,
}

impl CompileCost {
    /// Starts counting for `sql`.
    pub(crate) fn begin(sql: &str) -> Self {
        let limit = MAX_AUTHORIZER_CALLS + sql.len();
        // Each column in the text takes at least two bytes: a name and a comma.
        let in_text = isize::try_from(sql.len() / 2).unwrap_or(isize::MAX);
        let counters = CompileCounters { left: limit, view_calls: -in_text, selects: 0 };
        CompileCost { limit, _scope: context::scoped(|c| &c.compile_cost, Some(counters)) }
    }

    /// The weighted number of calls so far.
    pub(crate) fn calls(&self) -> usize {
        context::with(|c| c.compile_cost.get()).map_or(0, |counters| self.limit - counters.left)
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        context::with(|c| c.compile_cost.get()).is_some_and(|counters| counters.left == 0)
    }

    /// Whether a node with fewer cached views might exceed the limit.
    pub(crate) fn is_near_limit(&self) -> bool {
        context::with(|c| c.compile_cost.get()).is_some_and(|counters| {
            counters.left < self.limit / 4 * 3 || counters.selects >= MANY_SELECTS
        })
    }

    /// Counts a call. False if the limit is exceeded.
    pub(crate) fn count_call(code: c_int) -> bool {
        let Some(mut counters) = context::with(|c| c.compile_cost.get()) else { return true };
        counters.view_calls += 1;
        counters.selects += usize::from(code == ffi::SQLITE_SELECT);
        // Flattening a subquery walks every name in it and in the outer query.
        let walked = if code == ffi::SQLITE_SELECT { counters.view_calls } else { 0 };
        let weight = 1 + usize::try_from(walked).unwrap_or(0) / 32;
        counters.left = counters.left.saturating_sub(weight);
        context::with(|c| c.compile_cost.set(Some(counters)));
        counters.left > 0
    }
}
