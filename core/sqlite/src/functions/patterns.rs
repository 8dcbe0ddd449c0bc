//! Replacements for LIKE and GLOB (<https://www.sqlite.org/lang_expr.html#like>).
//!
//! They return the same results as the built-in functions, but do not recurse, and check the budget
//! and the deadline while matching.

use std::ffi::{CStr, c_void};
use std::ptr;

use rusqlite::{Connection, ffi};

use super::calls::DETERMINISTIC;
use super::raw_call::{Function, RawCall, define, run_with_pointer};
use super::strings::{Utf8Reader, characters};
use crate::runtime::budget::BYTES_PER_STEP;
use crate::runtime::context;

/// How LIKE and GLOB differ. SQLite's planner reads the first three bytes as those of `compareInfo` in its `func.c`.
#[derive(Clone, Copy)]
#[repr(C)]
struct Rules {
    /// The wildcard for any number of characters. This field and the next two are 0 if unused.
    any: u8,
    one: u8,
    /// The character that opens a set.
    set: u8,
    ignore_case: bool,
}

const LIKE: Rules = Rules { any: b'%', one: b'_', set: 0, ignore_case: true };
const GLOB: Rules = Rules { any: b'*', one: b'?', set: b'[', ignore_case: false };

/// The cost of one matching step, in scanned bytes: about one instruction.
const STEP: usize = BYTES_PER_STEP as usize;
/// Work between two budget checks, in the same unit.
const BATCH: usize = 64 << 10;

/// The pointer type that marks the calls made by [`use_indexes`]. SQL cannot forge it.
const OPTIMIZE: &CStr = c"quorumlite_optimize";

/// Replaces LIKE and GLOB.
pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define(conn, c"like", 2, DETERMINISTIC, &Function(LIKE, matches))?;
    define(conn, c"like", 3, DETERMINISTIC, &Function(LIKE, matches))?;
    define(conn, c"glob", 2, DETERMINISTIC, &Function(GLOB, matches))
}

/// Like [`install`], but keeps the LIKE optimization, which SQLite normally reserves for its
/// built-in functions (<https://www.sqlite.org/optoverview.html#the_like_optimization>). Readers
/// only: the writer's plans must not depend on whether this succeeds.
pub(crate) fn install_with_indexes(conn: &Connection) -> quorumlite_base::error::Result<()> {
    install(conn)?;
    use_indexes(conn, false)
}

/// Tells a reader's planner which collation an index needs for LIKE.
pub(crate) fn use_indexes(
    conn: &Connection,
    case_sensitive_like: bool,
) -> quorumlite_base::error::Result<()> {
    let _like = context::scoped(|c| &c.case_sensitive_like, case_sensitive_like);
    let each = c"SELECT like(?1, ''), like(?1, '', 'x'), glob(?1, '')";
    // SAFETY: the pointer is never dereferenced.
    unsafe { run_with_pointer(conn, each, ptr::dangling_mut(), OPTIMIZE) }
}

/// The beginnings of `sqlite3_context` and `FuncDef` in SQLite's source.
#[repr(C)]
struct Context {
    result: *mut c_void,
    definition: *mut Definition,
}

#[repr(C)]
struct Definition {
    arguments: i16,
    flags: u32,
    state: *mut c_void,
}

/// `SQLITE_FUNC_LIKE` and `SQLITE_FUNC_CASE`.
const IS_PATTERN: u32 = 0x4;
const CASE_SENSITIVE: u32 = 0x8;

/// Sets the planner's flags on the running function; SQLite has no API for this. If the definition
/// looks unexpected it is left alone, and queries work without the index.
fn enable_like_optimization(call: &RawCall<'_>, rules: Rules) {
    let ctx = call.as_ptr();
    // SAFETY: the context points to the definition, which belongs to this thread's connection.
    // `like_and_glob_find_rows_by_an_index` fails if SQLite's layout changes.
    unsafe {
        let definition = (*ctx.cast::<Context>()).definition;
        if (*definition).state == ffi::sqlite3_user_data(ctx)
            && usize::try_from((*definition).arguments) == Ok(call.count())
        {
            (*definition).flags &= !CASE_SENSITIVE;
            (*definition).flags |= IS_PATTERN | if rules.ignore_case { 0 } else { CASE_SENSITIVE };
        }
    }
}

/// `like(pattern, text)`, `like(pattern, text, escape)` and `glob(pattern, text)`.
fn matches(call: &RawCall<'_>, mut rules: Rules) -> Option<()> {
    rules.ignore_case &= !context::with(|c| c.case_sensitive_like.get());
    if call.is_pointer(0, OPTIMIZE) {
        enable_like_optimization(call, rules);
        return None;
    }
    let pattern = call.bytes(0);
    if pattern.map_or(0, <[u8]>::len) > call.limit(ffi::SQLITE_LIMIT_LIKE_PATTERN_LENGTH) {
        return call.reject(c"LIKE or GLOB pattern too complex");
    }
    let mut escape = None;
    if call.count() == 3 {
        let mut all = characters(call.bytes(2)?);
        let (Some(first), None) = (all.next(), all.next()) else {
            return call.reject(c"ESCAPE expression must be a single character");
        };
        let character = Utf8Reader(first).next();
        escape = Some(character);
        for wildcard in [&mut rules.any, &mut rules.one] {
            if character == u32::from(*wildcard) {
                *wildcard = 0;
            }
        }
    }
    let charge = |bytes| call.charge(bytes).is_some();
    call.return_integer(is_match(rules, escape, pattern?, call.bytes(1)?, charge)?.into())
}

/// Whether `string` matches; `None` if `charge` fails.
///
/// Each segment between two multi-character wildcards matches as early as possible, so it is enough
/// to backtrack to the last wildcard.
fn is_match(
    rules: Rules,
    escape: Option<u32>,
    pattern: &[u8],
    string: &[u8],
    mut charge: impl FnMut(usize) -> bool,
) -> Option<bool> {
    let (mut pattern, mut string) = (Utf8Reader(pattern), Utf8Reader(string));
    let mut backtrack: Option<(Utf8Reader<'_>, Utf8Reader<'_>)> = None;
    let mut uncharged = 0;
    let matched = loop {
        uncharged += STEP;
        if uncharged >= BATCH && !charge(std::mem::take(&mut uncharged)) {
            return None;
        }
        let advanced = match pattern.next() {
            0 if string.next() == 0 => break true,
            0 => false,
            c if c == u32::from(rules.any) => {
                if matches!(pattern.0, [] | [0, ..]) {
                    break true;
                }
                uncharged += skip_to_candidate(rules, escape, pattern, &mut string);
                backtrack = Some((pattern, string));
                true
            }
            c => {
                let before = pattern.0.len();
                let advanced = one(rules, escape, c, &mut pattern, &mut string);
                // A character set can be long.
                uncharged += (before - pattern.0.len()) * STEP / 4;
                advanced
            }
        };
        if !advanced {
            // Begin one character later after the last wildcard.
            let Some((after_wildcard, from)) = &mut backtrack else { break false };
            if from.next() == 0 {
                break false;
            }
            uncharged += skip_to_candidate(rules, escape, *after_wildcard, from);
            (pattern, string) = (*after_wildcard, *from);
        }
    };
    charge(uncharged).then_some(matched)
}

/// If `pattern` starts with a literal ASCII character, advances `string` to its next occurrence.
/// Returns the bytes skipped. An ASCII byte is never part of another character, even in invalid
/// UTF-8.
fn skip_to_candidate(
    rules: Rules,
    escape: Option<u32>,
    pattern: Utf8Reader<'_>,
    string: &mut Utf8Reader<'_>,
) -> usize {
    let Some(&first @ 1..0x80) = pattern.0.first() else { return 0 };
    if [rules.any, rules.one, rules.set].contains(&first) || escape == Some(first.into()) {
        return 0;
    }
    let (lower, upper) = match rules.ignore_case {
        true => (first.to_ascii_lowercase(), first.to_ascii_uppercase()),
        false => (first, first),
    };
    let skipped = memchr::memchr3(lower, upper, 0, string.0).unwrap_or(string.0.len());
    string.0 = &string.0[skipped..];
    skipped
}

/// Matches the pattern element that starts with `c` against the next character, advancing both
/// readers.
fn one(
    rules: Rules,
    escape: Option<u32>,
    c: u32,
    rest: &mut Utf8Reader<'_>,
    string: &mut Utf8Reader<'_>,
) -> bool {
    let mut wanted = c;
    let mut escaped = false;
    if rules.set != 0 && c == '[' as u32 {
        let character = string.next();
        return character != 0 && in_set(character, rest);
    }
    if Some(c) == escape {
        wanted = rest.next();
        escaped = true;
        if wanted == 0 {
            return false;
        }
    }
    let character = string.next();
    if character == wanted {
        return true;
    }
    let lower = |c: u32| if c < 0x80 { u32::from((c as u8).to_ascii_lowercase()) } else { c };
    if rules.ignore_case && wanted < 0x80 && character < 0x80 && lower(wanted) == lower(character) {
        return true;
    }
    wanted == u32::from(rules.one) && !escaped && character != 0
}

/// Whether `character` is in the set of GLOB that `rest` begins with, past the `[`.
fn in_set(character: u32, rest: &mut Utf8Reader<'_>) -> bool {
    let mut seen = false;
    let mut inverted = false;
    let mut prior = 0;
    let mut c = rest.next();
    if c == '^' as u32 {
        inverted = true;
        c = rest.next();
    }
    if c == ']' as u32 {
        seen = character == c;
        c = rest.next();
    }
    while c != 0 && c != ']' as u32 {
        let next = rest.0.first().copied().unwrap_or(0);
        if c == '-' as u32 && next != b']' && next != 0 && prior > 0 {
            c = rest.next();
            seen |= character >= prior && character <= c;
            prior = 0;
        } else {
            seen |= character == c;
            prior = c;
        }
        c = rest.next();
    }
    c != 0 && seen != inverted
}
