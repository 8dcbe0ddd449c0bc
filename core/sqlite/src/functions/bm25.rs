//! `bm25()` for full-text indexes, the same on every machine: FTS5's own calls the logarithm of the C library, which
//! rounds as the library and the processor have it. What a transaction has read must be found again on each replica.
//!
//! The formula is that of <https://www.sqlite.org/fts5.html#the_bm25_function>.

use std::ffi::{c_int, c_void};
use std::ptr;

use rusqlite::ffi::{self, Fts5Context, Fts5ExtensionApi};

use crate::runtime::budget;

/// How soon more occurrences of a phrase stop to count.
const K1: f64 = 1.2;
/// How much the length of a row counts.
const B: f64 = 0.75;
/// What a phrase weighs that half of the rows or more have.
const LEAST: f64 = 1e-6;

/// What a query knows of its phrases.
struct Phrases {
    /// The inverse document frequency of each.
    weights: Vec<f64>,
    /// How often each occurs in the current row, by the weights of the columns.
    found: Vec<f64>,
    /// The average length of a row, in tokens.
    average: f64,
}

/// One row that a query has found.
#[derive(Clone, Copy)]
struct Match {
    api: *const Fts5ExtensionApi,
    context: *mut Fts5Context,
}

/// As FTS5 calls it, with the weights of the columns.
///
/// # Safety
/// `api` and `context` are those that FTS5 passes, and `values` has `count` of them.
pub(super) unsafe extern "C" fn rank(
    api: *const Fts5ExtensionApi,
    context: *mut Fts5Context,
    result: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    let count = usize::try_from(count).unwrap_or(0);
    let weight = |column: c_int| match usize::try_from(column) {
        // SAFETY: there are so many values, which live as long as this call.
        Ok(column) if column < count => unsafe { ffi::sqlite3_value_double(*values.add(column)) },
        _ => 1.0,
    };
    // SAFETY: promised by the caller.
    let score = unsafe { Match { api, context }.score(weight) };
    // SAFETY: the context is that of this call.
    unsafe {
        match score {
            Ok(score) => ffi::sqlite3_result_double(result, -score),
            Err(code) => ffi::sqlite3_result_error_code(result, code),
        }
    }
}

/// Calls a function of FTS5's, which gives a code.
macro_rules! call {
    ($row:expr, $function:ident $(, $argument:expr)*) => {
        match (*$row.api).$function {
            Some(function) => succeeded(function($row.context $(, $argument)*)),
            None => Err(ffi::SQLITE_MISUSE),
        }
    };
}

impl Match {
    /// # Safety
    /// Both pointers are those that FTS5 has passed to the function that runs.
    unsafe fn score(self, weight: impl Fn(c_int) -> f64) -> Result<f64, c_int> {
        // SAFETY: promised by the caller; what FTS5 writes to outlives the calls. The phrases are those that a call
        // for this query has left there, which FTS5 keeps until the query ends, and nobody else has them now.
        unsafe {
            let phrases = &mut *self.phrases()?;
            let next = (*self.api).xPhraseNext.ok_or(ffi::SQLITE_MISUSE)?;
            for (phrase, found) in (0..).zip(&mut phrases.found) {
                *found = 0.0;
                // Phrase by phrase: FTS5 merges those of all (`xInst`) by comparing each with each.
                let (mut place, mut column, mut token) = (std::mem::zeroed(), 0, 0);
                call!(self, xPhraseFirst, phrase, &raw mut place, &raw mut column, &raw mut token)?;
                while column >= 0 {
                    charge(OCCURRENCE)?;
                    *found += weight(column);
                    next(self.context, &raw mut place, &raw mut column, &raw mut token);
                }
            }
            let mut length = 0;
            call!(self, xColumnSize, -1, &raw mut length)?;
            let length = f64::from(length) / phrases.average;
            let each = phrases.weights.iter().zip(&phrases.found);
            Ok(each.fold(0.0, |score, (weight, found)| {
                score + weight * ((found * (K1 + 1.0)) / (found + K1 * (1.0 - B + B * length)))
            }))
        }
    }

    /// Those of the query, which are looked at once.
    ///
    /// # Safety
    /// As [`Match::score`].
    unsafe fn phrases(self) -> Result<*mut Phrases, c_int> {
        // SAFETY: promised by the caller; FTS5 gives back what is left there below, or null.
        unsafe {
            let get = (*self.api).xGetAuxdata.ok_or(ffi::SQLITE_MISUSE)?;
            let kept = get(self.context, 0);
            if !kept.is_null() {
                return Ok(kept.cast());
            }
            let phrases = Box::into_raw(Box::new(self.count()?));
            // Released by FTS5 in any case, also if this fails.
            call!(self, xSetAuxdata, phrases.cast(), Some(release))?;
            Ok(phrases)
        }
    }

    /// # Safety
    /// As [`Match::score`].
    unsafe fn count(self) -> Result<Phrases, c_int> {
        // SAFETY: promised by the caller; what FTS5 writes to outlives the calls.
        unsafe {
            let (mut rows, mut tokens) = (0, 0);
            call!(self, xRowCount, &raw mut rows)?;
            call!(self, xColumnTotalSize, -1, &raw mut tokens)?;
            let phrases = (*self.api).xPhraseCount.ok_or(ffi::SQLITE_MISUSE)?(self.context);
            let mut weights = Vec::new();
            for phrase in 0..phrases {
                charge(PHRASE)?;
                let mut hits = 0_i64;
                let counter: *mut c_void = (&raw mut hits).cast();
                call!(self, xQueryPhrase, phrase, counter, Some(count_one))?;
                let weight = libm::log(((rows - hits) as f64 + 0.5) / (hits as f64 + 0.5));
                weights.push(if weight > 0.0 { weight } else { LEAST });
            }
            let found = vec![0.0; weights.len()];
            Ok(Phrases { weights, found, average: tokens as f64 / rows as f64 })
        }
    }
}

fn succeeded(code: c_int) -> Result<(), c_int> {
    if code == ffi::SQLITE_OK { Ok(()) } else { Err(code) }
}

unsafe extern "C" fn count_one(
    _: *const Fts5ExtensionApi,
    _: *mut Fts5Context,
    hits: *mut c_void,
) -> c_int {
    // SAFETY: the number that was passed to `xQueryPhrase`, which is under way.
    unsafe { *hits.cast::<i64>() += 1 };
    charge(ROW).map_or_else(|code| code, |()| ffi::SQLITE_OK)
}

/// What it costs to begin with a phrase, to look at a row that has it, and at an occurrence there, in steps.
const PHRASE: u64 = 250;
const ROW: u64 = 20;
const OCCURRENCE: u64 = 2;

/// # Errors
/// The budget of the command has no more, or the read has ended.
fn charge(steps: u64) -> Result<(), c_int> {
    if budget::pay(steps) { Ok(()) } else { Err(ffi::SQLITE_INTERRUPT) }
}

unsafe extern "C" fn release(phrases: *mut c_void) {
    if !ptr::eq(phrases, ptr::null()) {
        // SAFETY: made from a box, which FTS5 gives back once.
        drop(unsafe { Box::from_raw(phrases.cast::<Phrases>()) });
    }
}
