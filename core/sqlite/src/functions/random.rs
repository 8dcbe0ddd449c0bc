//! Random numbers and UUIDs. In a write they derive from the command's seed and timestamp, so all
//! replicas compute the same values.

use std::time::UNIX_EPOCH;

use quorumlite_base::env;
use rusqlite::{Connection, Result, ffi};

use super::calls::{VOLATILE, define_volatile, failure};
use super::raw_call::{Function, Kind, RawCall, define};
use crate::runtime::command_context;

/// Registers `rand()` and the UUID functions.
pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define_volatile(conn, "uuid", || uuid4().map(hyphenate))?;
    define_volatile(conn, "uuid7", || uuid7().map(hyphenate))?;
    // Django calls these two, and stores UUIDs without hyphens.
    define_volatile(conn, "uuidv4", uuid4)?;
    define_volatile(conn, "uuidv7", uuid7)?;
    // Uniform in [0, 1), with the 53 bits of a float's significand.
    define_volatile(conn, "rand", || {
        Ok((u64::from_le_bytes(draw()?) >> 11) as f64 / (1_u64 << 53) as f64)
    })
}

/// Replaces `random()` and `randomblob()`, whose built-in generator is shared by the whole process.
pub(crate) fn install_seeded_random(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define_volatile(conn, "random", || {
        let value = i64::from_le_bytes(draw()?);
        // As in SQLite, never `i64::MIN`, on which `abs()` overflows.
        Ok(if value < 0 { -(value & i64::MAX) } else { value })
    })?;
    define(conn, c"randomblob", 1, VOLATILE, &Function((), random_blob))
}

/// Uses the command's generator, or the system's outside a command.
fn fill(bytes: &mut [u8]) -> bool {
    command_context::fill_random(bytes) || env::random::fill(bytes).is_ok()
}

fn draw<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    if fill(&mut bytes) { Ok(bytes) } else { Err(failure(ffi::SQLITE_IOERR, None)) }
}

/// `randomblob(n)`: at least one byte.
fn random_blob(call: &RawCall<'_>, (): ()) -> Option<()> {
    let length = usize::try_from(call.integer(0).unwrap_or(0).max(1)).unwrap_or(usize::MAX);
    call.return_new(Kind::Blob, length, |bytes| {
        if fill(bytes) { Some(()) } else { call.fail(ffi::SQLITE_IOERR) }
    })
}

/// A random UUID (RFC 9562, version 4).
fn uuid4() -> Result<String> {
    Ok(uuid_digits(draw()?, 4))
}

/// A time-ordered UUID (version 7). Within a command the values increase: the 12 bits after the
/// milliseconds are a counter that carries into them (RFC 9562, section 6.2, method 1).
fn uuid7() -> Result<String> {
    let mut bytes: [u8; 16] = draw()?;
    let milliseconds = match command_context::next_ordinal() {
        Some((timestamp_us, ordinal)) => {
            bytes[6..8].copy_from_slice(&((ordinal % 4096) as u16).to_be_bytes());
            u64::try_from(timestamp_us / 1000).unwrap_or(0).saturating_add(ordinal / 4096)
        }
        None => env::wall_clock().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64),
    };
    bytes[..6].copy_from_slice(&milliseconds.to_be_bytes()[2..]);
    Ok(uuid_digits(bytes, 7))
}

/// Sets the version and variant bits, and returns 32 lowercase hexadecimal digits.
fn uuid_digits(mut bytes: [u8; 16], version: u8) -> String {
    bytes[6] = (bytes[6] & 0x0f) | (version << 4);
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    format!("{:032x}", u128::from_be_bytes(bytes))
}

fn hyphenate(digits: String) -> String {
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-")
}
