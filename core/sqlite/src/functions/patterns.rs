//! LIKE and GLOB, with the answers of SQLite's own (<https://www.sqlite.org/lang_expr.html#like>).
//!
//! Those may take the length of the pattern times that of the text within one instruction of the virtual machine,
//! where nothing can stop them, and go one call deeper for each wildcard. These pay as they go, so that the budget of a
//! write and the deadline of a read reach them.

use std::ffi::{CStr, c_int, c_void};
use std::ptr;

use rusqlite::{Connection, ffi};

use super::strings::{FLAGS, Reader, characters, pay, text};
use super::{Arguments, define, run_with_pointer};
use crate::runtime::budget::BYTES_PER_STEP;
use crate::runtime::error;

/// How LIKE and GLOB differ. SQLite's planner reads the first three bytes as those of `compareInfo` in its `func.c`.
#[derive(Clone, Copy)]
#[repr(C)]
struct Rules {
    /// The wildcard for any number of characters; 0, like the next two, where there is none.
    any: u8,
    one: u8,
    /// What begins a set of characters.
    set: u8,
    ignore_case: bool,
}

static LIKE: Rules = Rules { any: b'%', one: b'_', set: 0, ignore_case: true };
static GLOB: Rules = Rules { any: b'*', one: b'?', set: b'[', ignore_case: false };

/// A step through a pattern takes about as long as an instruction; in bytes that are looked at.
const STEP: usize = BYTES_PER_STEP as usize;
/// So much work is done, in the same unit, before it is paid for.
const BATCH: usize = 64 << 10;

/// The type of the pointer by which [`install_with_indexes`] makes itself known. SQL cannot make one.
const ENROL: &CStr = c"quorumlite_enrol";

/// Replaces LIKE and GLOB.
pub fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for (name, arguments, rules) in [(c"like", 2, &LIKE), (c"like", 3, &LIKE), (c"glob", 2, &GLOB)]
    {
        let rules = ptr::from_ref(rules).cast_mut().cast::<c_void>();
        define(conn, name, arguments, FLAGS, rules, matches)?;
    }
    Ok(())
}

/// As [`install`], and the planner goes on finding `name LIKE 'ab%'` by an index
/// (<https://www.sqlite.org/optoverview.html#the_like_optimization>), which it does for SQLite's own only. Not for the
/// writer: its plans must not depend on whether this succeeds.
pub(crate) fn install_with_indexes(conn: &Connection) -> quorumlite_base::error::Result<()> {
    install(conn)?;
    let each = c"SELECT like(?1, ''), like(?1, '', 'x'), glob(?1, '')";
    // SAFETY: nobody follows the pointer.
    unsafe { run_with_pointer(conn, each, ptr::dangling_mut(), ENROL) }.map_err(error::internal)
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
const MINDS_CASE: u32 = 0x8;

/// Marks the function that is being called as one that the planner knows. SQLite has no call for that. Where its
/// definition is not as expected it stays as it is, and reads give the same answers without an index.
///
/// # Safety
/// `ctx` is the live context of a call of [`matches()`] with `count` arguments.
unsafe fn enrol(ctx: *mut ffi::sqlite3_context, count: c_int, rules: Rules) {
    // SAFETY: a context names the definition that it calls, which belongs to the connection that this thread has to
    // itself. `like_and_glob_find_rows_by_an_index` fails with an SQLite that is laid out otherwise.
    unsafe {
        let definition = (*ctx.cast::<Context>()).definition;
        if (*definition).state == ffi::sqlite3_user_data(ctx)
            && c_int::from((*definition).arguments) == count
        {
            (*definition).flags |= IS_PATTERN | if rules.ignore_case { 0 } else { MINDS_CASE };
        }
    }
}

/// `like(pattern, text)`, `like(pattern, text, escape)` and `glob(pattern, text)`.
unsafe extern "C" fn matches(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    let fail = |message: &CStr| {
        // SAFETY: the context is live; SQLite copies the message.
        unsafe { ffi::sqlite3_result_error(ctx, message.as_ptr(), -1) };
    };
    // SAFETY: the arguments are SQLite's own, and the state is one of the two above.
    unsafe {
        let arguments = Arguments::new(count, values);
        let (Some(pattern), Some(string)) = (arguments.get(0), arguments.get(1)) else { return };
        let mut rules = *ffi::sqlite3_user_data(ctx).cast::<Rules>();
        if !ffi::sqlite3_value_pointer(pattern, ENROL.as_ptr()).is_null() {
            return enrol(ctx, count, rules);
        }
        let db = ffi::sqlite3_context_db_handle(ctx);
        let limit = ffi::sqlite3_limit(db, ffi::SQLITE_LIMIT_LIKE_PATTERN_LENGTH, -1);
        if ffi::sqlite3_value_bytes(pattern) > limit {
            return fail(c"LIKE or GLOB pattern too complex");
        }
        let mut escape = None;
        if let Some(value) = arguments.get(2) {
            let Some(given) = text(value) else { return };
            let mut all = characters(given);
            let (Some(first), None) = (all.next(), all.next()) else {
                return fail(c"ESCAPE expression must be a single character");
            };
            let character = Reader(first).next();
            escape = Some(character);
            for wildcard in [&mut rules.any, &mut rules.one] {
                if character == u32::from(*wildcard) {
                    *wildcard = 0;
                }
            }
        }
        let (Some(pattern), Some(string)) = (text(pattern), text(string)) else { return };
        if let Some(matched) = is_match(rules, escape, pattern, string, |bytes| pay(ctx, bytes)) {
            ffi::sqlite3_result_int(ctx, c_int::from(matched));
        }
    }
}

/// Whether `string` matches; none where paying for it failed.
///
/// What stands between two wildcards for any number of characters matches as far left as it can, so
/// only the last such wildcard has to be gone back to: no recursion.
fn is_match(
    rules: Rules,
    escape: Option<u32>,
    pattern: &[u8],
    string: &[u8],
    mut pay: impl FnMut(usize) -> bool,
) -> Option<bool> {
    let (mut pattern, mut string) = (Reader(pattern), Reader(string));
    let mut again: Option<(Reader<'_>, Reader<'_>)> = None;
    let mut unpaid = 0;
    let matched = loop {
        unpaid += STEP;
        if unpaid >= BATCH && !pay(std::mem::take(&mut unpaid)) {
            return None;
        }
        let fits = match pattern.next() {
            0 if string.next() == 0 => break true,
            0 => false,
            c if c == u32::from(rules.any) => {
                if matches!(pattern.0, [] | [0, ..]) {
                    break true;
                }
                unpaid += skip_to_candidate(rules, escape, pattern, &mut string);
                again = Some((pattern, string));
                true
            }
            c => {
                let before = pattern.0.len();
                let fits = one(rules, escape, c, &mut pattern, &mut string);
                // Of a set it may have read thousands.
                unpaid += (before - pattern.0.len()) * STEP / 4;
                fits
            }
        };
        if !fits {
            // Begin one character later after the last wildcard.
            let Some((after_wildcard, from)) = &mut again else { break false };
            if from.next() == 0 {
                break false;
            }
            unpaid += skip_to_candidate(rules, escape, *after_wildcard, from);
            (pattern, string) = (*after_wildcard, *from);
        }
    };
    pay(unpaid).then_some(matched)
}

/// Where `pattern` begins with an ordinary character of ASCII, skips what comes before that in `string`, and says how
/// many bytes. No other character has such a byte, also where the text is no UTF-8.
fn skip_to_candidate(
    rules: Rules,
    escape: Option<u32>,
    pattern: Reader<'_>,
    string: &mut Reader<'_>,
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

/// Whether the next character of `string` is what `c`, read from the pattern before `rest`, stands
/// for; both are read on.
fn one(
    rules: Rules,
    escape: Option<u32>,
    c: u32,
    rest: &mut Reader<'_>,
    string: &mut Reader<'_>,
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
fn in_set(character: u32, rest: &mut Reader<'_>) -> bool {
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
