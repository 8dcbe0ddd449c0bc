//! Wrappers that charge the budget for `json_patch()` and `jsonb_patch()`.
//!
//! The built-in functions cannot be interrupted, so their cost is estimated first. They then run on
//! a separate connection that has no replacements.

use std::cell::RefCell;

use rusqlite::functions::{Context, FunctionFlags};
use rusqlite::limits::Limit;
use rusqlite::types::{Assign, Null, ValueRef};
use rusqlite::{Connection, Error, Result, ToSql, ffi};

use super::calls::argument;
use crate::runtime::budget::{Budget, DEFAULT_STEPS};
use crate::runtime::limits::MAX_VALUE_BYTES;
use crate::runtime::memory::MemoryLimit;
use crate::runtime::{budget, error};

/// The flags of the built-in functions, whose result has the JSON subtype.
const FLAGS: FunctionFlags = FunctionFlags::SQLITE_UTF8
    .union(FunctionFlags::SQLITE_DETERMINISTIC)
    .union(FunctionFlags::SQLITE_INNOCUOUS)
    .union(FunctionFlags::SQLITE_RESULT_SUBTYPE);

/// JSON_SUBTYPE of SQLite's `json.c`.
const JSON: u32 = b'J' as u32;

/// Keys compared, bytes moved and bytes parsed per budget step.
const KEYS_PER_STEP: u64 = 4;
const MOVED_PER_STEP: u64 = 128;
const READ_PER_STEP: u64 = 8;

thread_local! {
    static ORIGINAL: RefCell<Option<Connection>> = const { RefCell::new(None) };
}

pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    let text = |context: &mut Context<'_>| {
        let patched = patch(context, "SELECT json_patch(?1, ?2)")?;
        let subtype = matches!(patched, Patched::Text(_)).then_some(JSON);
        Ok((patched, subtype))
    };
    let binary = |context: &mut Context<'_>| patch(context, "SELECT jsonb_patch(?1, ?2)");
    conn.create_scalar_function("json_patch", 2, FLAGS, text)
        .and_then(|()| conn.create_scalar_function("jsonb_patch", 2, FLAGS, binary))
        .map_err(error::internal)
}

fn patch(context: &Context<'_>, sql: &str) -> Result<Patched> {
    let [target, patch] = [0, 1].map(|i| argument(context, i));
    let steps = cost(target, patch);
    if steps > DEFAULT_STEPS {
        let message = "json_patch() of so many keys takes too long: patch the parts one by one";
        return Err(failure(ffi::SQLITE_ERROR, Some(message)));
    }
    if !budget::charge_work(steps) {
        return Err(failure(ffi::SQLITE_INTERRUPT, None));
    }
    // The charge must not depend on whether this thread has already opened the connection.
    let _unbounded = (Budget::suspend(), MemoryLimit::unbounded());
    ORIGINAL.with_borrow_mut(|original| {
        let conn = match original {
            Some(conn) => conn,
            none => {
                let conn = Connection::open_in_memory()?;
                conn.set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_VALUE_BYTES)?;
                none.insert(conn)
            }
        };
        conn.prepare_cached(sql)?.query_row([target, patch].map(Borrowed), |row| {
            Ok(match row.get_ref(0)? {
                ValueRef::Text(text) => Patched::Text(text.to_vec()),
                ValueRef::Blob(blob) => Patched::Binary(blob.to_vec()),
                _ => Patched::Null,
            })
        })
    })
}

fn failure(code: i32, message: Option<&str>) -> Error {
    Error::SqliteFailure(ffi::Error::new(code), message.map(str::to_string))
}

/// An upper bound in steps. Each key of the patch is compared with the target's keys, including
/// those added before it, and may move the rest of the document.
fn cost(target: ValueRef<'_>, patch: ValueRef<'_>) -> u64 {
    let (target, patch) = (Size::of(target), Size::of(patch));
    let compared = patch.keys.saturating_mul(target.keys + patch.keys) / KEYS_PER_STEP;
    let bytes = target.bytes + patch.bytes;
    let moved = patch.keys.saturating_mul(bytes) / MOVED_PER_STEP;
    compared.saturating_add(moved).saturating_add(bytes / READ_PER_STEP)
}

#[derive(Clone, Copy)]
struct Size {
    bytes: u64,
    /// An upper bound.
    keys: u64,
}

impl Size {
    fn of(value: ValueRef<'_>) -> Size {
        let (bytes, keys) = match value {
            ValueRef::Text(text) => (text.len(), memchr::memchr_iter(b':', text).count()),
            // A key and its value have a byte each at least.
            ValueRef::Blob(blob) => (blob.len(), blob.len() / 2),
            _ => (0, 0),
        };
        Size { bytes: bytes as u64, keys: keys as u64 }
    }
}

/// An unchanged argument, which may be invalid UTF-8.
struct Borrowed<'a>(ValueRef<'a>);

impl ToSql for Borrowed<'_> {
    fn to_sql(&self, to: Assign) -> Result<()> {
        self.0.to_sql(to)
    }
}

/// The result, whose text may be invalid UTF-8.
enum Patched {
    Null,
    Text(Vec<u8>),
    Binary(Vec<u8>),
}

impl ToSql for Patched {
    fn to_sql(&self, to: Assign) -> Result<()> {
        match self {
            Patched::Null => Null.to_sql(to),
            Patched::Text(text) => ValueRef::Text(text).to_sql(to),
            Patched::Binary(bytes) => ValueRef::Blob(bytes).to_sql(to),
        }
    }
}
