//! A `bm25()` that gives the same bits on every platform; the built-in one uses the C library's
//! logarithm.
//!
//! The formula is at <https://www.sqlite.org/fts5.html#the_bm25_function>.

use std::ffi::{c_int, c_void};
use std::ptr;

use rusqlite::ffi::{self, Fts5Context, Fts5ExtensionApi};

use crate::runtime::budget;

/// Term frequency saturation.
const K1: f64 = 1.2;
/// Length normalization.
const B: f64 = 0.75;
/// The weight of a phrase that occurs in at least half of the rows.
const MIN_IDF: f64 = 1e-6;

/// Statistics about the phrases of one query.
struct Phrases {
    /// The inverse document frequency of each.
    weights: Vec<f64>,
    /// The frequency of each in the current row, weighted by column.
    frequencies: Vec<f64>,
    /// The average length of a row, in tokens.
    average: f64,
}

/// A matching row.
#[derive(Clone, Copy)]
struct Match {
    api: *const Fts5ExtensionApi,
    context: *mut Fts5Context,
}

/// The FTS5 auxiliary function. Its SQL arguments are the column weights.
///
/// # Safety
/// Only FTS5 may call it.
pub(super) unsafe extern "C" fn rank(
    api: *const Fts5ExtensionApi,
    context: *mut Fts5Context,
    result: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    let count = usize::try_from(count).unwrap_or(0);
    let weight = |column: c_int| match usize::try_from(column) {
        // SAFETY: `values` has `count` elements, valid during this call.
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

/// Calls an FTS5 API method that returns a result code.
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
        // SAFETY: guaranteed by the caller; the output pointers outlive the calls. FTS5 keeps the
        // phrases until the query ends, and no other reference to them exists.
        unsafe {
            let phrases = &mut *self.phrases()?;
            let next = (*self.api).xPhraseNext.ok_or(ffi::SQLITE_MISUSE)?;
            for (phrase, frequencies) in (0..).zip(&mut phrases.frequencies) {
                *frequencies = 0.0;
                // Iterate per phrase, because `xInst` would first merge all phrases without being
                // charged.
                let (mut iterator, mut column, mut token) = (std::mem::zeroed(), 0, 0);
                call!(
                    self,
                    xPhraseFirst,
                    phrase,
                    &raw mut iterator,
                    &raw mut column,
                    &raw mut token
                )?;
                while column >= 0 {
                    charge(OCCURRENCE)?;
                    *frequencies += weight(column);
                    next(self.context, &raw mut iterator, &raw mut column, &raw mut token);
                }
            }
            let mut length = 0;
            call!(self, xColumnSize, -1, &raw mut length)?;
            let length = f64::from(length) / phrases.average;
            let each = phrases.weights.iter().zip(&phrases.frequencies);
            Ok(each.fold(0.0, |score, (weight, frequencies)| {
                score
                    + weight
                        * ((frequencies * (K1 + 1.0)) / (frequencies + K1 * (1.0 - B + B * length)))
            }))
        }
    }

    /// The query's statistics, computed on first use.
    ///
    /// # Safety
    /// As for [`Match::score`].
    unsafe fn phrases(self) -> Result<*mut Phrases, c_int> {
        // SAFETY: guaranteed by the caller; FTS5 returns the pointer stored below, or null.
        unsafe {
            let get = (*self.api).xGetAuxdata.ok_or(ffi::SQLITE_MISUSE)?;
            let cached = get(self.context, 0);
            if !cached.is_null() {
                return Ok(cached.cast());
            }
            let phrases = Box::into_raw(Box::new(self.count()?));
            // FTS5 frees the box even if this fails.
            call!(self, xSetAuxdata, phrases.cast(), Some(release))?;
            Ok(phrases)
        }
    }

    /// # Safety
    /// As [`Match::score`].
    unsafe fn count(self) -> Result<Phrases, c_int> {
        // SAFETY: guaranteed by the caller; the output pointers outlive the calls.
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
                weights.push(if weight > 0.0 { weight } else { MIN_IDF });
            }
            let frequencies = vec![0.0; weights.len()];
            Ok(Phrases { weights, frequencies, average: tokens as f64 / rows as f64 })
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
    // SAFETY: `hits` is the counter passed to the running `xQueryPhrase`.
    unsafe { *hits.cast::<i64>() += 1 };
    charge(ROW).map_or_else(|code| code, |()| ffi::SQLITE_OK)
}

/// Budget steps per phrase, per matching row and per occurrence.
const PHRASE: u64 = 250;
const ROW: u64 = 20;
const OCCURRENCE: u64 = 2;

/// Fails if the budget is spent or the read was cancelled.
fn charge(steps: u64) -> Result<(), c_int> {
    if budget::charge_work(steps) { Ok(()) } else { Err(ffi::SQLITE_INTERRUPT) }
}

unsafe extern "C" fn release(phrases: *mut c_void) {
    if !ptr::eq(phrases, ptr::null()) {
        // SAFETY: the pointer came from a box, and FTS5 releases it once.
        drop(unsafe { Box::from_raw(phrases.cast::<Phrases>()) });
    }
}
