//! `substr()` and `substring()` with the answers of SQLite's own, which counts the characters of a text
//! anew at each call and copies into memory that is there already: neither would be charged.

use std::ffi::c_int;

use rusqlite::{Connection, ffi};

use super::strings::{FLAGS, blob, pay, result_text, text};
use super::{Arguments, define};

/// Replaces both on a writer.
pub fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for name in [c"substr", c"substring"] {
        for arguments in [2, 3] {
            define(conn, name, arguments, FLAGS, std::ptr::null_mut(), substring)?;
        }
    }
    Ok(())
}

/// `substr(X, Y)` and `substr(X, Y, Z)`.
unsafe extern "C" fn substring(
    ctx: *mut ffi::sqlite3_context,
    count: c_int,
    values: *mut *mut ffi::sqlite3_value,
) {
    // SAFETY: the arguments are SQLite's own, for a function of two or three arguments; the bytes of the
    // first are used before it could be asked for another type.
    unsafe {
        let arguments = Arguments::new(count, values);
        let (Some(from), Some(first)) = (arguments.get(0), arguments.get(1)) else { return };
        let is_null = |value| ffi::sqlite3_value_type(value) == ffi::SQLITE_NULL;
        if is_null(from) || is_null(first) || arguments.get(2).is_some_and(is_null) {
            return;
        }
        let is_blob = ffi::sqlite3_value_type(from) == ffi::SQLITE_BLOB;
        let first = ffi::sqlite3_value_int64(first);
        let wanted = arguments.get(2).map_or(i64::MAX, |value| ffi::sqlite3_value_int64(value));
        if is_blob {
            let bytes = blob(from);
            if bytes.is_empty() {
                return;
            }
            let (skipped, taken) = range(first, wanted, || bytes.len());
            let begin = skipped.min(bytes.len());
            let piece = &bytes[begin..begin + taken.min(bytes.len() - begin)];
            if pay(ctx, piece.len()) {
                let length = piece.len() as u64;
                ffi::sqlite3_result_blob64(
                    ctx,
                    piece.as_ptr().cast(),
                    length,
                    ffi::SQLITE_TRANSIENT(),
                );
            }
            return;
        }
        let Some(string) = text(from) else { return };
        let mut looked_at = 0;
        let (skipped, taken) = range(first, wanted, || {
            looked_at = string.len();
            length(string)
        });
        let begin = after(string, skipped);
        let piece = &string[begin..];
        let piece = &piece[..after(piece, taken)];
        if pay(ctx, looked_at + begin + 2 * piece.len()) {
            result_text(ctx, piece);
        }
    }
}

/// How many characters, or bytes, are skipped and how many are taken. `all` says how many there are.
fn range(first: i64, wanted: i64, all: impl FnOnce() -> usize) -> (usize, usize) {
    let (mut first, mut wanted) = (first, wanted);
    if first < 0 {
        first += i64::try_from(all()).unwrap_or(i64::MAX);
        if first < 0 {
            wanted = if wanted < 0 { 0 } else { wanted.saturating_add(first) };
            first = 0;
        }
    } else if first > 0 {
        first -= 1;
    } else if wanted > 0 {
        wanted -= 1;
    }
    if wanted < 0 {
        // Those before the first.
        wanted = if wanted < -first { first } else { -wanted };
        first -= wanted;
    }
    (usize::try_from(first).unwrap_or(0), usize::try_from(wanted).unwrap_or(0))
}

/// The characters of a text up to its first NUL, as SQLITE_SKIP_UTF8 counts them.
fn length(string: &[u8]) -> usize {
    super::strings::characters(string).count()
}

/// Where the character begins that stands behind `count` others. Here, other than in [`length`], each
/// byte that is not ASCII takes those of the form 10xxxxxx with it that follow.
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
