//! The SQL functions that every driver gets, so that a schema which calls them works with all:
//! UUIDs (RFC 9562), `regexp` and `quorumlite_writer`. A function that the application defines
//! replaces ours.

use std::cell::RefCell;
use std::ffi::{CStr, c_int};
use std::ptr::null_mut;
use std::sync::OnceLock;

use quorumlite_base::host::fork;
use regex::bytes::{Regex, RegexBuilder};
use rusqlite::ffi::{self, sqlite3, sqlite3_context, sqlite3_value};

use crate::api::Api;
use crate::methods::Handle;
use crate::recorded::{fill_random, next_tick};

/// The limit on a compiled pattern, in bytes. A search takes time in proportion to it.
const MAX_PATTERN_BYTES: usize = 2 << 20;
/// The limit on the text of a pattern, in bytes. Parsing takes memory that SQLite does not count.
const MAX_PATTERN_LENGTH: usize = 32 << 10;
const CACHED_PATTERNS: usize = 8;

thread_local! {
    /// The most recently used first.
    static PATTERNS: RefCell<Vec<Regex>> = const { RefCell::new(Vec::new()) };
}

/// A function cannot ask SQLite for anything before it knows which copy is calling. So each copy
/// has a slot here, and each slot has its own instance of the functions.
static COPIES: [OnceLock<&'static Api>; 6] = [const { OnceLock::new() }; _];
const BY_SLOT: [[Function; 4]; 6] = [
    of_slot::<0>(),
    of_slot::<1>(),
    of_slot::<2>(),
    of_slot::<3>(),
    of_slot::<4>(),
    of_slot::<5>(),
];
/// The name, the number of arguments and the flags of each function.
const SIGNATURES: [(&CStr, c_int, c_int); 4] = [
    (c"uuid", 0, 0),
    (c"uuid7", 0, 0),
    (c"regexp", 2, ffi::SQLITE_DETERMINISTIC),
    (c"quorumlite_writer", 0, 0),
];

type Function = unsafe extern "C" fn(*mut sqlite3_context, c_int, *mut *mut sqlite3_value);

const fn of_slot<const SLOT: usize>() -> [Function; 4] {
    [call::<SLOT, 0>, call::<SLOT, 1>, call::<SLOT, 2>, call::<SLOT, 3>]
}

/// The `encoding` only decides among functions of the same name. Ours work with any.
///
/// # Safety
/// `db` must be an open connection of the SQLite of `api`, which no other thread is using.
pub(crate) unsafe fn install(api: &'static Api, db: *mut sqlite3, encoding: c_int) -> c_int {
    let slot = COPIES.iter().position(|slot| std::ptr::eq(*fork::once(slot, || api), api));
    let functions = slot.into_iter().flat_map(|slot| SIGNATURES.into_iter().zip(BY_SLOT[slot]));
    let codes = functions.map(|((name, arguments, flags), function)| {
        let flags = flags | encoding | ffi::SQLITE_INNOCUOUS;
        // SAFETY: see above.
        unsafe {
            (api.create_function)(
                db,
                name.as_ptr(),
                arguments,
                flags,
                null_mut(),
                Some(function),
                None,
                None,
                None,
            )
        }
    });
    codes.max().unwrap_or(ffi::SQLITE_OK)
}

unsafe extern "C" fn call<const SLOT: usize, const FUNCTION: usize>(
    context: *mut sqlite3_context,
    _: c_int,
    values: *mut *mut sqlite3_value,
) {
    let Some(api) = COPIES[SLOT].get() else { return };
    // SAFETY: the SQLite of `api` is calling, with the number of values in the function's
    // signature.
    unsafe {
        match FUNCTION {
            0 => uuid(api, context, 4),
            1 => uuid(api, context, 7),
            2 => regexp(api, context, values),
            _ => writer(api, context),
        }
    }
}

/// The name of the writing token. It is NULL, which is the default result of a function, for a
/// member and for a main database that is not replicated.
unsafe fn writer(api: &Api, context: *mut sqlite3_context) {
    // SAFETY: see `call`. While SQLite runs a function, the file is not in a call of its own.
    unsafe {
        let db = (api.context_db_handle)(context);
        let Some(connection) = Handle::main_of(api.file_control, db) else { return };
        match connection.writer() {
            Ok(Some(name)) => (api.result_text)(
                context,
                name.as_ptr().cast(),
                name.len() as c_int,
                ffi::SQLITE_TRANSIENT(),
            ),
            Ok(None) => {}
            Err(error) => api.fail(context, error.message()),
        }
    }
}

/// `uuid7()` increases with each call in a process (section 6.2 of the RFC, method 3).
unsafe fn uuid(api: &Api, context: *mut sqlite3_context, version: u8) {
    let mut bytes = [0; 16];
    let text = fill_random(&mut bytes).then(|| {
        if version == 7 {
            let tick = next_tick();
            bytes[..8].copy_from_slice(&((tick >> 12) << 16 | tick & 0xfff).to_be_bytes());
        }
        bytes[6] = bytes[6] & 0x0f | version << 4;
        bytes[8] = bytes[8] & 0x3f | 0x80;
        let digits = format!("{:032x}", u128::from_be_bytes(bytes));
        [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-")
    });
    // SAFETY: see `call`.
    unsafe {
        match text {
            Some(text) => (api.result_text)(
                context,
                text.as_ptr().cast(),
                text.len() as c_int,
                ffi::SQLITE_TRANSIENT(),
            ),
            None => api.fail(context, "the system provides no random numbers"),
        }
    }
}

/// `text REGEXP pattern` calls `regexp(pattern, text)`.
unsafe fn regexp(api: &Api, context: *mut sqlite3_context, values: *mut *mut sqlite3_value) {
    // SAFETY: see `call`.
    unsafe {
        if let (Some(pattern), Some(text)) = (api.text(*values), api.text(*values.add(1))) {
            if pattern.len() > MAX_PATTERN_LENGTH {
                return api.fail(context, "REGEXP: the pattern is longer than 32 KiB");
            }
            match is_match(&String::from_utf8_lossy(pattern), text) {
                Ok(is_match) => (api.result_int)(context, is_match.into()),
                // The earlier lines of the message only mark the position.
                Err(error) => {
                    let error = error.to_string();
                    let reason = error.rsplit("error: ").next().unwrap_or_default().trim();
                    api.fail(context, &format!("REGEXP: {reason}"));
                }
            }
        }
    }
}

fn is_match(pattern: &str, text: &[u8]) -> Result<bool, regex::Error> {
    PATTERNS.with_borrow_mut(|patterns| {
        match patterns.iter().position(|known| known.as_str() == pattern) {
            Some(at) => patterns[..=at].rotate_right(1),
            None => {
                let compiled = RegexBuilder::new(pattern).size_limit(MAX_PATTERN_BYTES).build()?;
                patterns.truncate(CACHED_PATTERNS - 1);
                patterns.insert(0, compiled);
            }
        }
        Ok(patterns[0].is_match(text))
    })
}
