//! Replacements for `trim()`, `instr()`, `replace()` and `unhex()`.
//!
//! They return the same results as the built-in functions, but run in linear time and charge the
//! budget.

use std::collections::{BTreeSet, HashMap, HashSet};

use memchr::memmem;
use rusqlite::Connection;

use super::calls::DETERMINISTIC;
use super::raw_call::{Function, Kind, RawCall, define};

/// Bytes scanned between two budget checks.
const BATCH: usize = 64 << 10;

/// The sides to trim, as bit flags.
const LEFT: usize = 1;
const RIGHT: usize = 2;

/// Replaces `trim()`, `ltrim()`, `rtrim()`, `instr()`, `replace()` and `unhex()`.
pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for arguments in [1, 2] {
        define(conn, c"trim", arguments, DETERMINISTIC, &Function(LEFT | RIGHT, trim))?;
        define(conn, c"ltrim", arguments, DETERMINISTIC, &Function(LEFT, trim))?;
        define(conn, c"rtrim", arguments, DETERMINISTIC, &Function(RIGHT, trim))?;
        define(conn, c"unhex", arguments, DETERMINISTIC, &Function((), unhex))?;
    }
    define(conn, c"instr", 2, DETERMINISTIC, &Function((), instr))?;
    define(conn, c"replace", 3, DETERMINISTIC, &Function((), replace))
}

/// Splits text into characters as `SQLITE_SKIP_UTF8` does, up to the first NUL.
pub(super) fn characters(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let first = *rest.first().filter(|byte| **byte != 0)?;
        let more = rest[1..].iter().take_while(|byte| first >= 0xc0 && **byte & 0xc0 == 0x80);
        let (character, after) = rest.split_at(1 + more.count());
        rest = after;
        Some(character)
    })
}

/// An upper bound on the first character's length in bytes.
fn first_character(text: &[u8]) -> usize {
    match text.split_first() {
        Some((0xc0.., rest)) => 1 + rest.iter().take_while(|byte| **byte & 0xc0 == 0x80).count(),
        _ => 1,
    }
}

/// `trim(X)`, `trim(X, Y)` and their one-sided forms.
fn trim(call: &RawCall<'_>, sides: usize) -> Option<()> {
    let mut from = call.bytes(0)?;
    let set = if call.count() == 2 { call.bytes(1)? } else { b" " };
    call.charge(from.len() + set.len())?;
    let mut ranks = HashMap::new();
    let mut lengths = BTreeSet::new();
    for (rank, character) in characters(set).enumerate() {
        ranks.entry(character).or_insert(rank);
        lengths.insert(character.len());
    }
    // With invalid UTF-8 several characters can match. The first one in the set wins.
    let rank = |character: &[u8]| Some((*ranks.get(character)?, character.len()));
    let mut scanned = 0;
    let mut charge = |more: usize| {
        scanned += more;
        if scanned >= BATCH { call.charge(std::mem::take(&mut scanned)) } else { Some(()) }
    };
    if sides & LEFT != 0 {
        loop {
            let possible = lengths.range(..=first_character(from));
            charge(possible.clone().sum())?;
            let candidates = possible.filter_map(|length| rank(from.get(..*length)?));
            let Some((_, length)) = candidates.min() else { break };
            from = &from[length..];
        }
    }
    if sides & RIGHT != 0 {
        // The offset of the last character's leading byte.
        let mut lead = from.len();
        while !from.is_empty() {
            if lead >= from.len() {
                lead = from.iter().rposition(|byte| byte & 0xc0 != 0x80).unwrap_or(0);
            }
            let whole = from.len() - lead;
            let known = lengths.contains(&whole);
            charge(if known { 1 + whole } else { 1 })?;
            let whole = if known { rank(&from[lead..]) } else { None };
            let Some((_, length)) = rank(&from[from.len() - 1..]).into_iter().chain(whole).min()
            else {
                break;
            };
            from = &from[..from.len() - length];
        }
    }
    call.return_copy(Kind::Text, from)
}

/// `instr(X, Y)`: where Y begins in X, counted from 1 in characters, or in bytes where both are
/// BLOBs; 0 where it does not occur.
fn instr(call: &RawCall<'_>, (): ()) -> Option<()> {
    let (haystack, needle) = (call.bytes(0)?, call.bytes(1)?);
    call.charge(haystack.len() + needle.len())?;
    call.return_integer(position(haystack, needle, !(call.is_blob(0) && call.is_blob(1))))
}

fn position(haystack: &[u8], needle: &[u8], as_text: bool) -> i64 {
    let begins_character = |at: usize| at == 0 || !as_text || haystack[at] & 0xc0 != 0x80;
    let finder = memmem::Finder::new(needle);
    let mut from = 0;
    while let Some(found) = haystack.get(from..).and_then(|rest| finder.find(rest)) {
        let at = from + found;
        if needle.is_empty() || begins_character(at) {
            let before = (1..=at).filter(|i| begins_character(*i)).count();
            return i64::try_from(before).unwrap_or(i64::MAX) + 1;
        }
        // The match starts inside a character, so continue at the next one.
        from = at + 1 + haystack[at + 1..].iter().take_while(|byte| **byte & 0xc0 == 0x80).count();
    }
    0
}

/// `replace(X, Y, Z)`.
fn replace(call: &RawCall<'_>, (): ()) -> Option<()> {
    let (from, pattern) = (call.bytes(0)?, call.bytes(1)?);
    if pattern.first().is_none_or(|byte| *byte == 0) {
        return call.return_copy(Kind::Text, from);
    }
    let replacement = call.bytes(2)?;
    call.charge(2 * from.len())?;
    let found: Vec<usize> = memmem::find_iter(from, pattern).collect();
    let length = from.len() + found.len() * replacement.len() - found.len() * pattern.len();
    call.return_new(Kind::Text, length, |mut into| {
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
        Some(())
    })
}

/// `unhex(X)` and `unhex(X, Y)`: decodes X, ignoring characters of Y between pairs of digits.
fn unhex(call: &RawCall<'_>, (): ()) -> Option<()> {
    let digits = call.bytes(0)?;
    let separators = if call.count() == 2 { call.bytes(1)? } else { &[] };
    call.charge(digits.len() + separators.len())?;
    call.return_copy(Kind::Blob, &from_hex(Utf8Reader(digits), separators)?)
}

fn from_hex(mut digits: Utf8Reader<'_>, separators: &[u8]) -> Option<Vec<u8>> {
    let mut ignored = HashSet::new();
    for mut part in separators.split(|byte| *byte == 0).map(Utf8Reader) {
        while let character @ 1.. = part.next() {
            ignored.insert(character);
        }
    }
    let digit = |byte: Option<&u8>| char::from(*byte?).to_digit(16);
    let mut bytes = Vec::with_capacity(digits.0.len() / 2);
    loop {
        if let Some(high) = digit(digits.0.first()) {
            let low = digit(digits.0.get(1))?;
            bytes.push((high << 4 | low) as u8);
            digits = Utf8Reader(&digits.0[2..]);
            continue;
        }
        match digits.next() {
            0 => return Some(bytes),
            character if ignored.contains(&character) => {}
            _ => return None,
        }
    }
}

/// Decodes text as `sqlite3Utf8Read` does, which accepts invalid UTF-8.
#[derive(Clone, Copy)]
pub(super) struct Utf8Reader<'a>(pub(super) &'a [u8]);

impl Utf8Reader<'_> {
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
