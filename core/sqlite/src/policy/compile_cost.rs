//! [`CompileCost`]: how much a statement asks for while it is compiled.

use std::cell::Cell;
use std::ffi::c_int;
use std::marker::PhantomData;

use rusqlite::ffi;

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
    not_send: PhantomData<*const ()>,
}

#[derive(Clone, Copy)]
struct CompileCounters {
    left: usize,
    /// What was asked beyond what the text has room for: it comes from views.
    of_views: isize,
    selects: usize,
}

thread_local! {
    static COUNTED: Cell<Option<CompileCounters>> = const { Cell::new(None) };
}

impl CompileCost {
    /// Begins to count those of compiling `sql`.
    pub fn begin(sql: &str) -> Self {
        let most = MAX_AUTHORIZER_CALLS + sql.len();
        // A name and a comma.
        let in_text = isize::try_from(sql.len() / 2).unwrap_or(isize::MAX);
        COUNTED.set(Some(CompileCounters { left: most, of_views: -in_text, selects: 0 }));
        CompileCost { most, not_send: PhantomData }
    }

    /// How many there were, by their weight.
    pub fn asked(&self) -> usize {
        COUNTED.get().map_or(0, |counters| self.most - counters.left)
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        COUNTED.get().is_some_and(|counters| counters.left == 0)
    }

    /// Whether they may be too many for another node, which knows less of its views.
    pub(crate) fn is_near_limit(&self) -> bool {
        COUNTED.get().is_some_and(|counters| {
            counters.left < self.most / 4 * 3 || counters.selects >= MANY_SELECTS
        })
    }

    /// Counts a question; false where it is one too many.
    pub(crate) fn ask(code: c_int) -> bool {
        let Some(mut counters) = COUNTED.get() else { return true };
        counters.of_views += 1;
        counters.selects += usize::from(code == ffi::SQLITE_SELECT);
        // Where SQLite merges a SELECT with the one around it, it goes through all that they name.
        let walked = if code == ffi::SQLITE_SELECT { counters.of_views } else { 0 };
        let weight = 1 + usize::try_from(walked).unwrap_or(0) / 32;
        counters.left = counters.left.saturating_sub(weight);
        COUNTED.set(Some(counters));
        counters.left > 0
    }
}

impl Drop for CompileCost {
    fn drop(&mut self) {
        COUNTED.set(None);
    }
}
