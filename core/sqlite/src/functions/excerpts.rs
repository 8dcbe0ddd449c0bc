//! Wrappers that charge the budget for FTS5's `snippet()` and `highlight()`
//! (<https://www.sqlite.org/fts5.html#the_snippet_function>).
//!
//! The built-in functions run within one instruction, but call the FTS5 API repeatedly and stop
//! when it fails. They are given a copy of that API whose methods charge the budget.

use std::ffi::{c_char, c_int, c_void};

use rusqlite::ffi::{self, Fts5Context, Fts5ExtensionApi};

use super::raw_call::RawCall;
use crate::runtime::budget;
use crate::runtime::budget::{Budget, DEFAULT_STEPS};
use crate::runtime::context::{self, ExcerptCall};

/// An FTS5 auxiliary function.
pub(super) type Function = unsafe extern "C" fn(
    *const Fts5ExtensionApi,
    *mut Fts5Context,
    *mut ffi::sqlite3_context,
    c_int,
    *mut *mut ffi::sqlite3_value,
);

/// Receives each token of a text.
type TokenCallback =
    Option<unsafe extern "C" fn(*mut c_void, c_int, *const c_char, c_int, c_int, c_int) -> c_int>;

/// Work per budget step: hits compared, bytes tokenized, bytes of sentences skipped and bytes of
/// output measured.
const HITS_PER_STEP: u64 = 2;
const TOKENIZED_PER_STEP: u64 = 2;
const PASSED_PER_STEP: u64 = 64;
const MEASURED_PER_STEP: u64 = 512;

/// The limit on merging hits. It is lower in unit tests, so that a small input reaches it.
const MAX_MERGE_STEPS: u64 = if cfg!(test) { 100_000 } else { DEFAULT_STEPS };

/// The column and the two markers around a hit. `snippet()` has more arguments.
const HIGHLIGHT_ARGUMENTS: c_int = 3;

/// Calls the built-in function that is stored as user data.
///
/// # Safety
/// Only FTS5 may call it, and the user data must be a [`Function`].
pub(super) unsafe extern "C" fn metered(
    api: *const Fts5ExtensionApi,
    context: *mut Fts5Context,
    result: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: promised by the caller; the copy of the interface outlives the call that it is given to.
    unsafe {
        let fail = |code| ffi::sqlite3_result_error_code(result, code);
        let Some(state) = (*api).xUserData else { return fail(ffi::SQLITE_MISUSE) };
        let original = std::mem::transmute::<*mut c_void, Function>(state(context));
        let (phrases, hits) = match phrases_and_hits(&*api, context) {
            Ok(counted) => counted,
            Err(code) => return fail(code),
        };
        // FTS5 first merges the hits of all phrases, which cannot be interrupted.
        let merging = hits.saturating_mul(phrases) / HITS_PER_STEP;
        if merging > MAX_MERGE_STEPS {
            let advice =
                c"too many words of the search occur too often in one document for snippet() and \
                           highlight(): search for fewer";
            return ffi::sqlite3_result_error(result, advice.as_ptr(), -1);
        }
        if !budget::charge_work(merging) {
            return fail(ffi::SQLITE_INTERRUPT);
        }
        let call = RawCall::new(result, count, values);
        let marks =
            [1, 2].into_iter().filter_map(|i| call.bytes(i)).map(|mark| mark.len() as u64).sum();
        let mut metered_api = Fts5ExtensionApi { xTokenize_v2: Some(tokenize), ..*api };
        match count {
            HIGHLIGHT_ARGUMENTS => metered_api.xInst = Some(hit),
            _ => metered_api.xInstCount = Some(count_hits),
        }
        // Calls may nest, since an index's content can be a view that calls these functions.
        let outer =
            context::with(|c| c.excerpt.replace(Some(ExcerptCall { api, hits, marks, text: 0 })));
        original(&raw const metered_api, context, result, count, values);
        context::with(|c| c.excerpt.set(outer));
        // The built-in functions ignore some errors and return a partial result.
        if Budget::is_spent() {
            fail(ffi::SQLITE_INTERRUPT);
        }
    }
}

/// Charges `steps`, then calls the unmetered API.
fn charge_then(
    steps: impl FnOnce(&ExcerptCall) -> u64,
    delegate: impl FnOnce(&Fts5ExtensionApi) -> Option<c_int>,
) -> c_int {
    match context::with(|c| c.excerpt.get()).filter(|call| budget::charge_work(steps(call))) {
        // SAFETY: the interface lives as long as the call.
        Some(call) => delegate(unsafe { &*call.api }).unwrap_or(ffi::SQLITE_MISUSE),
        None => ffi::SQLITE_INTERRUPT,
    }
}

/// `xInstCount`, which `snippet()` calls before scanning all hits and sentences.
unsafe extern "C" fn count_hits(context: *mut Fts5Context, hits: *mut c_int) -> c_int {
    let steps = |call: &ExcerptCall| call.hits / HITS_PER_STEP + call.text / PASSED_PER_STEP;
    // SAFETY: the arguments are those of the wrapped method. Callers read `hits` even on failure.
    unsafe {
        *hits = 0;
        charge_then(steps, |api| Some(api.xInstCount?(context, hits)))
    }
}

/// `xInst`, which `highlight()` calls between appends to its result.
unsafe extern "C" fn hit(
    context: *mut Fts5Context,
    number: c_int,
    phrase: *mut c_int,
    column: *mut c_int,
    word: *mut c_int,
) -> c_int {
    // There are fewer marks than bytes of text, however many phrases have a hit at each.
    let result = |call: &ExcerptCall| call.text + call.hits.min(call.text) * call.marks;
    let steps = |call: &ExcerptCall| result(call) / MEASURED_PER_STEP;
    // SAFETY: the arguments are those of the wrapped method.
    charge_then(steps, |api| Some(unsafe { api.xInst?(context, number, phrase, column, word) }))
}

/// `xTokenize_v2`. It is charged separately because the text need not be in the index.
unsafe extern "C" fn tokenize(
    context: *mut Fts5Context,
    text: *const c_char,
    bytes: c_int,
    locale: *const c_char,
    locale_bytes: c_int,
    state: *mut c_void,
    each: TokenCallback,
) -> c_int {
    let with_text = |call| ExcerptCall { text: unsigned(bytes), ..call };
    context::with(|c| c.excerpt.set(c.excerpt.get().map(with_text)));
    let steps = |call: &ExcerptCall| call.text / TOKENIZED_PER_STEP;
    // SAFETY: the arguments are those of the wrapped method.
    unsafe {
        charge_then(steps, |api| {
            Some(api.xTokenize_v2?(context, text, bytes, locale, locale_bytes, state, each))
        })
    }
}

/// How many phrases the search has, and how many hits these have in the current row.
///
/// # Safety
/// Both are those that FTS5 has passed to the function that runs.
unsafe fn phrases_and_hits(
    api: &Fts5ExtensionApi,
    context: *mut Fts5Context,
) -> Result<(u64, u64), c_int> {
    let (Some(count), Some(first), Some(next)) =
        (api.xPhraseCount, api.xPhraseFirst, api.xPhraseNext)
    else {
        return Err(ffi::SQLITE_MISUSE);
    };
    // SAFETY: guaranteed by the caller; the output pointers outlive the calls.
    unsafe {
        let (phrases, mut hits) = (count(context), 0);
        for phrase in 0..phrases {
            let (mut iterator, mut column, mut word) = (std::mem::zeroed(), 0, 0);
            match first(context, phrase, &raw mut iterator, &raw mut column, &raw mut word) {
                ffi::SQLITE_OK => {}
                code => return Err(code),
            }
            while column >= 0 {
                if !budget::charge_work(1) {
                    return Err(ffi::SQLITE_INTERRUPT);
                }
                hits += 1;
                next(context, &raw mut iterator, &raw mut column, &raw mut word);
            }
        }
        Ok((unsigned(phrases), hits))
    }
}

fn unsigned(number: c_int) -> u64 {
    u64::try_from(number).unwrap_or(0)
}
