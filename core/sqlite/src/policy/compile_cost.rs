//! [`CompileCost`]: how much a statement asks for while it is compiled.

use std::ffi::c_int;

use rusqlite::ffi;

use crate::runtime::context;
use crate::runtime::context::{CompileCounters, Scoped};

/// What compiling one statement may ask the authorizer, beside once for each byte of its text: each
/// table, column and function that it reads, also within views and triggers.
const MAX_AUTHORIZER_CALLS: usize = 20_000;

/// SQLite refuses views that are nested a thousand deep, but only where it does not know their columns yet.
const MANY_SELECTS: usize = 500;

/// While it lives, the authorizer of this thread counts what it is asked, and refuses everything once
/// that is too much. SQLite asks once more for each use of a view, so this is how large a statement is
/// with all that it names.
pub struct CompileCost {
    most: usize,
    _scope: Scoped<Option<CompileCounters>>,
}

impl CompileCost {
    /// Begins to count those of compiling `sql`.
    pub fn begin(sql: &str) -> Self {
        let most = MAX_AUTHORIZER_CALLS + sql.len();
        // A name and a comma.
        let in_text = isize::try_from(sql.len() / 2).unwrap_or(isize::MAX);
        let counters = CompileCounters { left: most, of_views: -in_text, selects: 0 };
        CompileCost { most, _scope: context::scoped(|c| &c.compile_cost, Some(counters)) }
    }

    /// How many there were, by their weight.
    pub fn asked(&self) -> usize {
        context::with(|c| c.compile_cost.get()).map_or(0, |counters| self.most - counters.left)
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        context::with(|c| c.compile_cost.get()).is_some_and(|counters| counters.left == 0)
    }

    /// Whether they may be too many for another node, which knows less of its views.
    pub(crate) fn is_near_limit(&self) -> bool {
        context::with(|c| c.compile_cost.get()).is_some_and(|counters| {
            counters.left < self.most / 4 * 3 || counters.selects >= MANY_SELECTS
        })
    }

    /// Counts a question; false where it is one too many.
    pub(crate) fn ask(code: c_int) -> bool {
        let Some(mut counters) = context::with(|c| c.compile_cost.get()) else { return true };
        counters.of_views += 1;
        counters.selects += usize::from(code == ffi::SQLITE_SELECT);
        // Where SQLite merges a SELECT with the one around it, it goes through all that they name.
        let walked = if code == ffi::SQLITE_SELECT { counters.of_views } else { 0 };
        let weight = 1 + usize::try_from(walked).unwrap_or(0) / 32;
        counters.left = counters.left.saturating_sub(weight);
        context::with(|c| c.compile_cost.set(Some(counters)));
        counters.left > 0
    }
}
