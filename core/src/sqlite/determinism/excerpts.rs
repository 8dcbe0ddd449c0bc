//! `snippet()` and `highlight()` of full-text indexes: FTS5's own, paid for
//! (<https://www.sqlite.org/fts5.html#the_snippet_function>).
//!
//! `snippet()` goes through all hits in a document once for each of them, within one instruction: hours, where a word
//! occurs often. It asks for their number before each round, though, and gives up where that fails. So it is given
//! an interface that has the round paid for then. What `highlight()` takes is in the copies of its result, of which the
//! allocator hears.

use std::cell::Cell;
use std::ffi::{c_int, c_void};

use rusqlite::ffi::{self, Fts5Context, Fts5ExtensionApi};

use crate::sqlite::apply::budget::{self, DEFAULT_STEPS};

/// What FTS5 calls.
pub(super) type Function = unsafe extern "C" fn(
    *const Fts5ExtensionApi,
    *mut Fts5Context,
    *mut ffi::sqlite3_context,
    c_int,
    *mut *mut ffi::sqlite3_value,
);

type CountHits = unsafe extern "C" fn(*mut Fts5Context, *mut c_int) -> c_int;

/// Steps for each word of the document, which is taken apart twice.
const WORD: u64 = 4;
/// So many hits are compared in the time of an instruction, and so many beginnings of sentences.
const HITS_PER_STEP: u64 = 2;
const SENTENCES_PER_STEP: u64 = 16;

thread_local! {
    /// Of the call that runs: FTS5's own way to count, and the steps of a round.
    static ROUND: Cell<Option<(CountHits, u64)>> = const { Cell::new(None) };
}

/// Calls the function of FTS5's that this was defined with, as its state.
///
/// # Safety
/// As FTS5 calls it; the state is a [`Function`].
pub(super) unsafe extern "C" fn paid(
    api: *const Fts5ExtensionApi,
    context: *mut Fts5Context,
    result: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: promised by the caller; the copy of the interface outlives the call that it is given to.
    unsafe {
        let (Some(state), Some(count_hits)) = ((*api).xUserData, (*api).xInstCount) else {
            return ffi::sqlite3_result_error_code(result, ffi::SQLITE_MISUSE);
        };
        let original = std::mem::transmute::<*mut c_void, Function>(state(context));
        let Document { phrases, hits, words } = match Document::measure(&*api, context) {
            Ok(document) => document,
            Err(code) => return ffi::sqlite3_result_error_code(result, code),
        };
        // FTS5 puts the hits of all phrases in order first, which nothing can stop.
        let merging = hits.saturating_mul(phrases) / HITS_PER_STEP;
        if merging > DEFAULT_STEPS {
            let advice =
                c"too many words of the search occur too often in one document for snippet() and \
                           highlight(): search for fewer";
            return ffi::sqlite3_result_error(result, advice.as_ptr(), -1);
        }
        if !budget::pay(merging + words * WORD) {
            return ffi::sqlite3_result_error_code(result, ffi::SQLITE_INTERRUPT);
        }
        let round = hits / HITS_PER_STEP + words / SENTENCES_PER_STEP;
        // The content of an index may be a view that makes excerpts itself.
        let outer = ROUND.replace(Some((count_hits, round)));
        let paying = Fts5ExtensionApi { xInstCount: Some(pay_and_count), ..*api };
        original(&raw const paying, context, result, count, values);
        ROUND.set(outer);
    }
}

unsafe extern "C" fn pay_and_count(context: *mut Fts5Context, hits: *mut c_int) -> c_int {
    // SAFETY: the arguments are those of the function that this stands for. Its callers read the number whatever comes
    // of it.
    unsafe {
        *hits = 0;
        match ROUND.get() {
            Some((count_hits, steps)) if budget::pay(steps) => count_hits(context, hits),
            _ => ffi::SQLITE_INTERRUPT,
        }
    }
}

/// What the work on the current row depends on.
struct Document {
    phrases: u64,
    hits: u64,
    words: u64,
}

impl Document {
    /// # Safety
    /// Both are those that FTS5 has passed to the function that runs.
    unsafe fn measure(
        api: &Fts5ExtensionApi,
        context: *mut Fts5Context,
    ) -> Result<Document, c_int> {
        let (Some(count), Some(first), Some(next), Some(size)) =
            (api.xPhraseCount, api.xPhraseFirst, api.xPhraseNext, api.xColumnSize)
        else {
            return Err(ffi::SQLITE_MISUSE);
        };
        // SAFETY: promised by the caller; what FTS5 writes to outlives the calls.
        unsafe {
            let (phrases, mut hits) = (count(context), 0);
            for phrase in 0..phrases {
                let (mut place, mut column, mut word) = (std::mem::zeroed(), 0, 0);
                match first(context, phrase, &raw mut place, &raw mut column, &raw mut word) {
                    ffi::SQLITE_OK => {}
                    code => return Err(code),
                }
                while column >= 0 {
                    if !budget::pay(1) {
                        return Err(ffi::SQLITE_INTERRUPT);
                    }
                    hits += 1;
                    next(context, &raw mut place, &raw mut column, &raw mut word);
                }
            }
            let mut words = 0;
            match size(context, -1, &raw mut words) {
                // A row of the content that is not in the index has no size.
                ffi::SQLITE_OK | ffi::SQLITE_CORRUPT_VTAB => {}
                code => return Err(code),
            }
            let number = |n: c_int| u64::try_from(n).unwrap_or(0);
            Ok(Document { phrases: number(phrases), hits, words: number(words) })
        }
    }
}
