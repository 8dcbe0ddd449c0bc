//! `snippet()` and `highlight()` of full-text indexes: FTS5's own, paid for
//! (<https://www.sqlite.org/fts5.html#the_snippet_function>).
//!
//! For each hit in a document `snippet()` goes through all others, and `highlight()` through all that it has put out,
//! within one instruction: hours, where a word occurs often. They ask FTS5 for something each time, though, and give up
//! where that fails. So they are given an interface that has the work paid for then.

use std::cell::Cell;
use std::ffi::{c_char, c_int, c_void};

use rusqlite::ffi::{self, Fts5Context, Fts5ExtensionApi};

use super::Arguments;
use crate::runtime::budget;
use crate::runtime::budget::{Budget, DEFAULT_STEPS};

/// What FTS5 calls.
pub(super) type Function = unsafe extern "C" fn(
    *const Fts5ExtensionApi,
    *mut Fts5Context,
    *mut ffi::sqlite3_context,
    c_int,
    *mut *mut ffi::sqlite3_value,
);

/// Takes the words of a text.
type EachWord =
    Option<unsafe extern "C" fn(*mut c_void, c_int, *const c_char, c_int, c_int, c_int) -> c_int>;

/// In the time of an instruction so many hits are compared, bytes taken apart into words, bytes' worth of sentences
/// passed, and bytes of the result measured.
const HITS_PER_STEP: u64 = 2;
const SPLIT_PER_STEP: u64 = 2;
const PASSED_PER_STEP: u64 = 64;
const MEASURED_PER_STEP: u64 = 512;

/// The column, and what goes before and after a hit. `snippet()` has more.
const ARGUMENTS_OF_HIGHLIGHT: c_int = 3;

/// The call that runs.
#[derive(Clone, Copy)]
struct Call {
    /// FTS5's own.
    api: *const Fts5ExtensionApi,
    hits: u64,
    /// Bytes that `highlight()` adds for each.
    marks: u64,
    /// Bytes of the text that was taken apart last.
    text: u64,
}

thread_local! {
    static CALL: Cell<Option<Call>> = const { Cell::new(None) };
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
        let fail = |code| ffi::sqlite3_result_error_code(result, code);
        let Some(state) = (*api).xUserData else { return fail(ffi::SQLITE_MISUSE) };
        let original = std::mem::transmute::<*mut c_void, Function>(state(context));
        let (phrases, hits) = match phrases_and_hits(&*api, context) {
            Ok(counted) => counted,
            Err(code) => return fail(code),
        };
        // FTS5 puts the hits of all phrases in order first, which nothing can stop.
        let merging = hits.saturating_mul(phrases) / HITS_PER_STEP;
        if merging > DEFAULT_STEPS {
            let advice =
                c"too many words of the search occur too often in one document for snippet() and \
                           highlight(): search for fewer";
            return ffi::sqlite3_result_error(result, advice.as_ptr(), -1);
        }
        if !budget::pay(merging) {
            return fail(ffi::SQLITE_INTERRUPT);
        }
        let arguments = Arguments::new(count, values);
        let marks = [1, 2].into_iter().filter_map(|i| arguments.get(i));
        let marks = marks.map(|mark| unsigned(ffi::sqlite3_value_bytes(mark))).sum();
        let mut paying = Fts5ExtensionApi { xTokenize_v2: Some(split), ..*api };
        match count {
            ARGUMENTS_OF_HIGHLIGHT => paying.xInst = Some(hit),
            _ => paying.xInstCount = Some(count_hits),
        }
        // The content of an index may be a view that makes excerpts itself.
        let outer = CALL.replace(Some(Call { api, hits, marks, text: 0 }));
        original(&raw const paying, context, result, count, values);
        CALL.set(outer);
        // They pass over some failures, and answer with less.
        if Budget::is_spent() {
            fail(ffi::SQLITE_INTERRUPT);
        }
    }
}

/// Pays what `steps` makes of the call that runs, then has FTS5's own interface answer.
fn pay_and(
    steps: impl FnOnce(&Call) -> u64,
    answer: impl FnOnce(&Fts5ExtensionApi) -> Option<c_int>,
) -> c_int {
    match CALL.get().filter(|call| budget::pay(steps(call))) {
        // SAFETY: the interface lives as long as the call.
        Some(call) => answer(unsafe { &*call.api }).unwrap_or(ffi::SQLITE_MISUSE),
        None => ffi::SQLITE_INTERRUPT,
    }
}

/// `xInstCount`, which `snippet()` asks before it goes through all hits and sentences.
unsafe extern "C" fn count_hits(context: *mut Fts5Context, hits: *mut c_int) -> c_int {
    let steps = |call: &Call| call.hits / HITS_PER_STEP + call.text / PASSED_PER_STEP;
    // SAFETY: the arguments are those of the function that this stands for. Its callers read the number whatever comes
    // of it.
    unsafe {
        *hits = 0;
        pay_and(steps, |api| Some(api.xInstCount?(context, hits)))
    }
}

/// `xInst`, which `highlight()` asks between two additions to its result.
unsafe extern "C" fn hit(
    context: *mut Fts5Context,
    number: c_int,
    phrase: *mut c_int,
    column: *mut c_int,
    word: *mut c_int,
) -> c_int {
    // There are fewer marks than bytes of text, however many phrases have a hit at each.
    let result = |call: &Call| call.text + call.hits.min(call.text) * call.marks;
    let steps = |call: &Call| result(call) / MEASURED_PER_STEP;
    // SAFETY: the arguments are those of the function that this stands for.
    pay_and(steps, |api| Some(unsafe { api.xInst?(context, number, phrase, column, word) }))
}

/// `xTokenize_v2`: also of columns that are not in the index, and of a content that has grown since.
unsafe extern "C" fn split(
    context: *mut Fts5Context,
    text: *const c_char,
    bytes: c_int,
    locale: *const c_char,
    locale_bytes: c_int,
    state: *mut c_void,
    each: EachWord,
) -> c_int {
    CALL.set(CALL.get().map(|call| Call { text: unsigned(bytes), ..call }));
    let steps = |call: &Call| call.text / SPLIT_PER_STEP;
    // SAFETY: the arguments are those of the function that this stands for.
    unsafe {
        pay_and(steps, |api| {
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
        Ok((unsigned(phrases), hits))
    }
}

fn unsigned(number: c_int) -> u64 {
    u64::try_from(number).unwrap_or(0)
}
