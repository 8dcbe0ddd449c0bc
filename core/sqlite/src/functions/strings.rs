//! `trim()`, `instr()`, `replace()` and `unhex()`, with the answers of SQLite's own but a cost that is bounded.
//!
//! In SQLite each of them may take the product of its arguments' lengths within one instruction of
//! the virtual machine, where nothing can stop it. Here they take the sum of the lengths.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ffi::{c_char, c_int};

use memchr::memmem;
use rusqlite::{Connection, ffi};

use super::{Arguments, define};
use crate::runtime::budget;
use crate::runtime::budget::BYTES_PER_STEP;

pub(super) const FLAGS: c_int =
    ffi::SQLITE_UTF8 | ffi::SQLITE_INNOCUOUS | ffi::SQLITE_DETERMINISTIC;

/// As many bytes as are looked at before the budget is asked again.
const BATCH: usize = 64 << 10;

/// What `trim()` and its like take away; a bit for each side.
const LEFT: usize = 1;
const RIGHT: usize = 2;

/// Replaces `trim()`, `ltrim()`, `rtrim()`, `instr()`, `replace()` and `unhex()`.
pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for (name, sides) in [(c"trim", LEFT | RIGHT), (c"ltrim", LEFT), (c"rtrim", RIGHT)] {
        for arguments in [1, 2] {
            let sides = std::ptr::without_provenance_mut(sides);
            define(conn, name, arguments, FLAGS, sides, trim)?;
        }
    }
    define(conn, c"instr", 2, FLAGS, std::ptr::null_mut(), instr)?;
    for arguments in [1, 2] {
        define(conn, c"unhex", arguments, FLAGS, std::ptr::null_mut(), unhex)?;
    }
    define(conn, c"replace", 3, FLAGS, std::ptr::null_mut(), replace)
}

/// The bytes of a value as text, or none where it is NULL.
///
/// # Safety
/// `value` is an argument of a call that has not returned; the bytes live until it is asked for
/// another type.
pub(super) unsafe fn text<'a>(value: *mut ffi::sqlite3_value) -> Option<&'a [u8]> {
    // SAFETY: promised by the caller; the length is asked for after the text, as SQLite wants it.
    unsafe {
        let bytes = ffi::sqlite3_value_text(value);
        if bytes.is_null() {
            return None;
        }
        let length = usize::try_from(ffi::sqlite3_value_bytes(value)).unwrap_or(0);
        Some(std::slice::from_raw_parts(bytes, length))
    }
}

/// As [`text`], for a BLOB.
///
/// # Safety
/// As [`text`].
pub(super) unsafe fn blob<'a>(value: *mut ffi::sqlite3_value) -> &'a [u8] {
    // SAFETY: promised by the caller.
    unsafe {
        let bytes = ffi::sqlite3_value_blob(value).cast::<u8>();
        let length = usize::try_from(ffi::sqlite3_value_bytes(value)).unwrap_or(0);
        if bytes.is_null() { &[] } else { std::slice::from_raw_parts(bytes, length) }
    }
}

/// Pays for looking at `bytes`; where the statement may not go on the call ends as an interrupted one.
///
/// # Safety
/// `ctx` is the live context of a call.
pub(super) unsafe fn pay(ctx: *mut ffi::sqlite3_context, bytes: usize) -> bool {
    let enough = budget::pay(bytes as u64 / BYTES_PER_STEP);
    if !enough {
        // SAFETY: promised by the caller.
        unsafe { ffi::sqlite3_result_error_code(ctx, ffi::SQLITE_INTERRUPT) };
    }
    enough
}

/// Answers with a copy of `bytes` as text.
///
/// # Safety
/// `ctx` is the live context of a call.
pub(super) unsafe fn result_text(ctx: *mut ffi::sqlite3_context, bytes: &[u8]) {
    // SAFETY: promised by the caller; SQLite copies the text.
    unsafe {
        ffi::sqlite3_result_text64(
            ctx,
            bytes.as_ptr().cast::<c_char>(),
            bytes.len() as u64,
            ffi::SQLITE_TRANSIENT(),
            ffi::SQLITE_UTF8 as u8,
        );
    }
}

/// The characters of a text up to its first NUL, each as its bytes: one, and those of the form
/// 10xxxxxx that follow where the first is 0xc0 or more (SQLITE_SKIP_UTF8).
pub(super) fn characters(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let first = *rest.first().filter(|byte| **byte != 0)?;
        let more = rest[1..].iter().take_while(|byte| first >= 0xc0 && **byte & 0xc0 == 0x80);
        let (character, after) = rest.split_at(1 + more.count());
        rest = after;
        Some(character)
    })
}

/// How many bytes the first character has at most.
fn first_character(text: &[u8]) -> usize {
    match text.split_first() {
        Some((0xc0.., rest)) => 1 + rest.iter().take_while(|byte| **byte & 0xc0 == 0x80).count(),
        _ => 1,
    }
}

/// `trim(X)`, `trim(X, Y)` and their one-sided forms.
unsafe extern "C" fn trim(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: the arguments are SQLite's own, for a function of one or two arguments.
    unsafe {
        let arguments = Arguments::new(count, values);
        let Some(mut from) = arguments.get(0).and_then(|value| text(value)) else { return };
        let set: &[u8] = match arguments.get(1) {
            None => b" ",
            Some(value) => match text(value) {
                None => return,
                Some(set) => set,
            },
        };
        if !pay(ctx, from.len() + set.len()) {
            return;
        }
        let sides = ffi::sqlite3_user_data(ctx).addr();
        let mut places = HashMap::new();
        let mut lengths = BTreeSet::new();
        for (place, character) in characters(set).enumerate() {
            places.entry(character).or_insert(place);
            lengths.insert(character.len());
        }
        // Of those that fit, the one that comes first in the set: it matters where bytes are no UTF-8.
        let place = |piece: &[u8]| Some((*places.get(piece)?, piece.len()));
        let mut looked_at = 0;
        let mut must_end = |more: usize| {
            looked_at += more;
            looked_at >= BATCH && !pay(ctx, std::mem::take(&mut looked_at))
        };
        if sides & LEFT != 0 {
            loop {
                let fitting = lengths.range(..=first_character(from));
                if must_end(fitting.clone().sum()) {
                    return;
                }
                let pieces = fitting.filter_map(|length| place(from.get(..*length)?));
                let Some((_, length)) = pieces.min() else { break };
                from = &from[length..];
            }
        }
        if sides & RIGHT != 0 {
            // Where the last character begins, if it is one of several bytes.
            let mut lead = from.len();
            while !from.is_empty() {
                if lead >= from.len() {
                    lead = from.iter().rposition(|byte| byte & 0xc0 != 0x80).unwrap_or(0);
                }
                let whole = from.len() - lead;
                let known = lengths.contains(&whole);
                if must_end(if known { 1 + whole } else { 1 }) {
                    return;
                }
                let whole = if known { place(&from[lead..]) } else { None };
                let Some((_, length)) =
                    place(&from[from.len() - 1..]).into_iter().chain(whole).min()
                else {
                    break;
                };
                from = &from[..from.len() - length];
            }
        }
        result_text(ctx, from);
    }
}

/// `instr(X, Y)`: where Y begins in X, counted from 1 in characters, or in bytes where both are
/// BLOBs; 0 where it does not occur.
unsafe extern "C" fn instr(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: the arguments are SQLite's own, for a function of two arguments. A BLOB read as text
    // would be one from then on in the caller's hands, so it is read as it is: the bytes are equal.
    unsafe {
        let arguments = Arguments::new(count, values);
        let (Some(hay), Some(needle)) = (arguments.get(0), arguments.get(1)) else { return };
        let types = (ffi::sqlite3_value_type(hay), ffi::sqlite3_value_type(needle));
        if types.0 == ffi::SQLITE_NULL || types.1 == ffi::SQLITE_NULL {
            return;
        }
        let bytes = |value, kind| match kind {
            ffi::SQLITE_BLOB => blob(value),
            _ => text(value).unwrap_or_default(),
        };
        let (hay, needle) = (bytes(hay, types.0), bytes(needle, types.1));
        if !pay(ctx, hay.len() + needle.len()) {
            return;
        }
        let as_text = types != (ffi::SQLITE_BLOB, ffi::SQLITE_BLOB);
        ffi::sqlite3_result_int64(ctx, position(hay, needle, as_text));
    }
}

fn position(hay: &[u8], needle: &[u8], as_text: bool) -> i64 {
    let begins_character = |at: usize| at == 0 || !as_text || hay[at] & 0xc0 != 0x80;
    let finder = memmem::Finder::new(needle);
    let mut from = 0;
    while let Some(found) = hay.get(from..).and_then(|rest| finder.find(rest)) {
        let at = from + found;
        if needle.is_empty() || begins_character(at) {
            let before = (1..=at).filter(|i| begins_character(*i)).count();
            return i64::try_from(before).unwrap_or(i64::MAX) + 1;
        }
        // Within a character: the next place to look at is where the next one begins.
        from = at + 1 + hay[at + 1..].iter().take_while(|byte| **byte & 0xc0 == 0x80).count();
    }
    0
}

/// `replace(X, Y, Z)`.
unsafe extern "C" fn replace(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: the arguments are SQLite's own, for a function of three arguments; the memory is
    // SQLite's, filled in full and given away with SQLite's own way to free it.
    unsafe {
        let arguments = Arguments::new(count, values);
        let argument = |i| arguments.get(i).and_then(|value| text(value));
        let Some(from) = argument(0) else { return };
        let Some(pattern) = argument(1) else { return };
        if pattern.first().is_none_or(|byte| *byte == 0) {
            return result_text(ctx, from);
        }
        let Some(replacement) = argument(2) else { return };
        if !pay(ctx, 2 * from.len()) {
            return;
        }
        let found: Vec<usize> = memmem::find_iter(from, pattern).collect();
        let length = from.len() + found.len() * replacement.len() - found.len() * pattern.len();
        let db = ffi::sqlite3_context_db_handle(ctx);
        let limit = ffi::sqlite3_limit(db, ffi::SQLITE_LIMIT_LENGTH, -1);
        if i64::try_from(length).is_ok_and(|length| length > i64::from(limit)) {
            return ffi::sqlite3_result_error_toobig(ctx);
        }
        let memory = ffi::sqlite3_malloc64(length as u64 + 1).cast::<u8>();
        if memory.is_null() {
            return ffi::sqlite3_result_error_nomem(ctx);
        }
        std::ptr::write_bytes(memory, 0, length + 1);
        let mut into = std::slice::from_raw_parts_mut(memory, length);
        let mut put = |bytes: &[u8]| {
            let (here, rest) = std::mem::take(&mut into).split_at_mut(bytes.len());
            here.copy_from_slice(bytes);
            into = rest;
        };
        let mut done = 0;
        for at in found {
            put(&from[done..at]);
            put(replacement);
            done = at + pattern.len();
        }
        put(&from[done..]);
        ffi::sqlite3_result_text64(
            ctx,
            memory.cast::<c_char>(),
            length as u64,
            Some(ffi::sqlite3_free),
            ffi::SQLITE_UTF8 as u8,
        );
    }
}

/// `unhex(X)` and `unhex(X, Y)`: the bytes that X names; characters of Y may stand between them.
unsafe extern "C" fn unhex(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: the arguments are SQLite's own, for a function of one or two arguments; SQLite copies the
    // bytes.
    unsafe {
        let arguments = Arguments::new(count, values);
        let Some(digits) = arguments.get(0).and_then(|value| text(value)) else { return };
        let between = match arguments.get(1) {
            None => &[][..],
            Some(value) => match text(value) {
                None => return,
                Some(between) => between,
            },
        };
        if !pay(ctx, digits.len() + between.len()) {
            return;
        }
        if let Some(bytes) = from_hex(Reader(digits), between) {
            let free = ffi::SQLITE_TRANSIENT();
            ffi::sqlite3_result_blob64(ctx, bytes.as_ptr().cast(), bytes.len() as u64, free);
        }
    }
}

fn from_hex(mut digits: Reader<'_>, between: &[u8]) -> Option<Vec<u8>> {
    let mut passed = HashSet::new();
    for mut part in between.split(|byte| *byte == 0).map(Reader) {
        while let character @ 1.. = part.next() {
            passed.insert(character);
        }
    }
    let digit = |byte: Option<&u8>| char::from(*byte?).to_digit(16);
    let mut bytes = Vec::with_capacity(digits.0.len() / 2);
    loop {
        if let Some(high) = digit(digits.0.first()) {
            let low = digit(digits.0.get(1))?;
            bytes.push((high << 4 | low) as u8);
            digits = Reader(&digits.0[2..]);
            continue;
        }
        match digits.next() {
            0 => return Some(bytes),
            character if passed.contains(&character) => {}
            _ => return None,
        }
    }
}

/// Reads characters as SQLite does (sqlite3Utf8Read): any bytes are some text.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl Reader<'_> {
    /// The next character; 0 at the end, or at a NUL, where SQLite stops reading.
    pub(super) fn next(&mut self) -> u32 {
        let Some((&first, mut rest)) = self.0.split_first() else { return 0 };
        let mut character = u32::from(first);
        if first >= 0xc0 {
            character = u32::from(match first {
                0xc0..0xe0 => first & 0x1f,
                0xe0..0xf0 => first & 0x0f,
                0xf0..0xf8 => first & 0x07,
                0xf8..0xfc => first & 0x03,
                0xfc..0xfe => first & 0x01,
                _ => 0,
            });
            while let Some((&next, after)) = rest.split_first()
                && next & 0xc0 == 0x80
            {
                character = (character << 6).wrapping_add(u32::from(next & 0x3f));
                rest = after;
            }
            if character < 0x80 || character & 0xffff_f800 == 0xd800 {
                character = 0xfffd;
            }
        }
        if character != 0 {
            self.0 = rest;
        }
        character
    }
}
