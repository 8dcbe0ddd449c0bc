//! Replacements for `substr()` and `substring()` that charge the budget for scanning and copying.

use rusqlite::Connection;

use super::calls::DETERMINISTIC;
use super::raw_call::{Function, Kind, RawCall, define};

/// Replaces both on a writer.
pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for name in [c"substr", c"substring"] {
        for arguments in [2, 3] {
            define(conn, name, arguments, DETERMINISTIC, &Function((), substring))?;
        }
    }
    Ok(())
}

/// `substr(X, Y)` and `substr(X, Y, Z)`.
fn substring(call: &RawCall<'_>, (): ()) -> Option<()> {
    let first = call.integer(1)?;
    let count = if call.count() == 3 { Some(call.integer(2)?) } else { None };
    let bytes = call.bytes(0)?;
    if call.is_blob(0) {
        let (skipped, taken) = range(first, count, || bytes.len());
        let rest = &bytes[skipped.min(bytes.len())..];
        let result = &rest[..taken.min(rest.len())];
        call.charge(result.len())?;
        return call.return_copy(Kind::Blob, result);
    }
    let mut scanned = 0;
    let (skipped, taken) = range(first, count, || {
        scanned = bytes.len();
        length(bytes)
    });
    let (prefix, rest) = bytes.split_at(after(bytes, skipped));
    let result = &rest[..after(rest, taken)];
    call.charge(scanned + prefix.len() + 2 * result.len())?;
    call.return_copy(Kind::Text, result)
}

/// The numbers of characters (or bytes) to skip and to take. `all` computes the total length.
fn range(first: i64, count: Option<i64>, all: impl FnOnce() -> usize) -> (usize, usize) {
    let (mut first, mut wanted) = (first, count.unwrap_or(i64::MAX));
    if first < 0 {
        first += i64::try_from(all()).unwrap_or(i64::MAX);
        if first < 0 {
            wanted = count.map_or(wanted, |count| if count < 0 { 0 } else { count + first });
            first = 0;
        }
    } else if first > 0 {
        first -= 1;
    } else if wanted > 0 {
        wanted -= 1;
    }
    if wanted < 0 {
        // A negative count selects the characters before `first`.
        wanted = if wanted < -first { first } else { -wanted };
        first -= wanted;
    }
    (usize::try_from(first).unwrap_or(0), usize::try_from(wanted).unwrap_or(0))
}

/// The characters of a text up to its first NUL, as SQLITE_SKIP_UTF8 counts them.
fn length(string: &[u8]) -> usize {
    super::strings::characters(string).count()
}

/// The byte offset after `count` characters. Unlike in [`length`], any non-ASCII byte absorbs the
/// continuation bytes that follow it.
fn after(string: &[u8], count: usize) -> usize {
    let mut at = 0;
    for _ in 0..count {
        match string.get(at) {
            None | Some(0) => break,
            Some(1..0x80) => at += 1,
            Some(0x80..) => {
                at += 1;
                at += string[at..].iter().take_while(|byte| **byte & 0xc0 == 0x80).count();
            }
        }
    }
    at
}
