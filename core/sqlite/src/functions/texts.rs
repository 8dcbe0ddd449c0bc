//! `lpad()`, `rpad()`, `repeat()`, `reverse()` and hashes of texts, which SQLite lacks and other databases have.

use md5::Md5;
use rusqlite::types::Value;
use rusqlite::{Connection, Result};
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

use super::calls::{Arguments, define, reserve};

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    define(conn, "lpad", 3, |call| pad(call, true))?;
    define(conn, "rpad", 3, |call| pad(call, false))?;
    define(conn, "repeat", 2, repeat)?;
    define(conn, "reverse", 1, reverse)?;
    define(conn, "md5", 1, hash::<Md5>)?;
    define(conn, "sha1", 1, hash::<Sha1>)?;
    define(conn, "sha224", 1, hash::<Sha224>)?;
    define(conn, "sha256", 1, hash::<Sha256>)?;
    define(conn, "sha384", 1, hash::<Sha384>)?;
    define(conn, "sha512", 1, hash::<Sha512>)
}

/// Returns lowercase hexadecimal digits.
fn hash<D: Digest>(call: &Arguments<'_>) -> Result<Value> {
    let Some(bytes) = call.bytes(0) else { return Ok(Value::Null) };
    let digest = D::digest(&bytes);
    Ok(digest.iter().map(|byte| format!("{byte:02x}")).collect::<String>().into())
}

/// Pads or truncates to `length` characters. A negative length removes that many from the end.
fn pad(call: &Arguments<'_>, before: bool) -> Result<Value> {
    let (Some(text), Some(length), Some(fill)) = (call.text(0), call.integer(1), call.text(2))
    else {
        return Ok(Value::Null);
    };
    reserve(text.len())?;
    let current = text.chars().count();
    let wanted = match usize::try_from(length) {
        Ok(wanted) => wanted,
        Err(_) => current.saturating_sub(usize::try_from(length.unsigned_abs()).unwrap_or(current)),
    };
    if wanted <= current {
        return Ok(text.chars().take(wanted).collect::<String>().into());
    }
    if fill.is_empty() {
        return Ok(text.into_owned().into());
    }
    reserve(wanted)?;
    let padding = fill.chars().cycle().take(wanted - current);
    Ok(if before {
        padding.chain(text.chars()).collect::<String>().into()
    } else {
        text.chars().chain(padding).collect::<String>().into()
    })
}

fn repeat(call: &Arguments<'_>) -> Result<Value> {
    let (Some(text), Some(count)) = (call.text(0), call.integer(1)) else { return Ok(Value::Null) };
    let count = usize::try_from(count).unwrap_or(0);
    reserve(text.len().saturating_mul(count))?;
    Ok(if text.is_empty() { String::new() } else { text.repeat(count) }.into())
}

fn reverse(call: &Arguments<'_>) -> Result<Value> {
    let Some(text) = call.text(0) else { return Ok(Value::Null) };
    reserve(text.len())?;
    Ok(text.chars().rev().collect::<String>().into())
}
