//! `quorumlite_fault(kind)`: fault injection, to test commands that no node can apply.
//!
//! It exists only in debug builds, and only if [`VARIABLE`] is set.

use std::time::Duration;

use quorumlite_base::env;
use rusqlite::functions::FunctionFlags;
use rusqlite::{Connection, ffi};

use super::raw_call::{Function, RawCall, define};
use crate::runtime::{command_context, memory};

/// The enabled faults, separated by commas: `abort`, `nomem`, `sleep` (three seconds), `spin` (a
/// millisecond of CPU time) or `stack` (returns the bytes of stack left, so replicas differ).
const VARIABLE: &str = "QUORUMLITE_TEST_FAULTS";

pub(crate) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    if std::env::var_os(VARIABLE).is_none() {
        return Ok(());
    }
    define(conn, c"quorumlite_fault", 1, FunctionFlags::SQLITE_UTF8, &Function((), fault))
}

fn fault(call: &RawCall<'_>, (): ()) -> Option<()> {
    let kind = call.bytes(0).unwrap_or_default();
    let enabled = std::env::var(VARIABLE).unwrap_or_default();
    if command_context::is_active() && enabled.split(',').any(|k| k.as_bytes() == kind) {
        match kind {
            b"abort" => std::process::abort(),
            b"sleep" => env::block_for(Duration::from_secs(3)),
            b"spin" => {
                let end = env::now() + Duration::from_millis(1);
                while env::now() < end {}
            }
            b"stack" => {
                return call.return_integer(crate::runtime::stack::remaining().unwrap_or(0) as i64);
            }
            b"nomem" => {
                memory::mark_exhausted();
                return call.fail(ffi::SQLITE_NOMEM);
            }
            _ => {}
        }
    }
    call.return_integer(0)
}
