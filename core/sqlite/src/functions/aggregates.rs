//! The aggregates `any_value()`, `bit_and()`, `bit_or()` and `bit_xor()`.
//!
//! All of them skip NULLs, and return NULL if there is no other value.

use rusqlite::functions::{Aggregate, Context};
use rusqlite::types::{Assign, ValueRef};
use rusqlite::{Connection, Result, ToSql};

use super::calls::{Call, DETERMINISTIC, argument, keep};
use crate::{error, memory};

pub(super) fn install(conn: &Connection) -> quorumlite_base::error::Result<()> {
    for (name, operator) in [
        ("bit_and", Bitwise(|a, b| a & b)),
        ("bit_or", Bitwise(|a, b| a | b)),
        ("bit_xor", Bitwise(|a, b| a ^ b)),
    ] {
        conn.create_aggregate_function(name, 1, DETERMINISTIC, operator).map_err(error::convert)?;
    }
    conn.create_aggregate_function("any_value", 1, DETERMINISTIC, AnyValue).map_err(error::convert)
}

struct Bitwise(fn(i64, i64) -> i64);

impl Aggregate<Option<i64>, Option<i64>> for Bitwise {
    fn init(&self, _: &mut Context<'_>) -> Result<Option<i64>> {
        Ok(None)
    }

    fn step(&self, context: &mut Context<'_>, bits: &mut Option<i64>) -> Result<()> {
        *bits = bits.iter().copied().chain(Call(context).integer(0)).reduce(self.0);
        Ok(())
    }

    fn finalize(&self, _: &mut Context<'_>, bits: Option<Option<i64>>) -> Result<Option<i64>> {
        Ok(bits.flatten())
    }
}

/// Keeps the first value. Replicas use the same plan, so they see the rows in the same order.
struct AnyValue;

impl Aggregate<Option<OwnedValue>, Option<OwnedValue>> for AnyValue {
    fn init(&self, _: &mut Context<'_>) -> Result<Option<OwnedValue>> {
        Ok(None)
    }

    fn step(&self, context: &mut Context<'_>, first: &mut Option<OwnedValue>) -> Result<()> {
        if first.is_none() {
            *first = OwnedValue::copy(argument(context, 0))?;
        }
        Ok(())
    }

    fn finalize(
        &self,
        _: &mut Context<'_>,
        first: Option<Option<OwnedValue>>,
    ) -> Result<Option<OwnedValue>> {
        Ok(first.flatten())
    }
}

/// A copy of a value, which counts towards the statement's memory limit. Text need not be UTF-8.
struct OwnedValue {
    /// A number, or an empty text or BLOB whose content is `bytes`.
    kind: ValueRef<'static>,
    bytes: Vec<u8>,
}

impl OwnedValue {
    /// Returns `None` for NULL.
    fn copy(value: ValueRef<'_>) -> Result<Option<Self>> {
        let (kind, bytes) = match value {
            ValueRef::Null => return Ok(None),
            ValueRef::Integer(i) => (ValueRef::Integer(i), &[][..]),
            ValueRef::Real(x) => (ValueRef::Real(x), &[][..]),
            ValueRef::Text(bytes) => (ValueRef::Text(&[]), bytes),
            ValueRef::Blob(bytes) => (ValueRef::Blob(&[]), bytes),
        };
        keep(bytes.len())?;
        Ok(Some(OwnedValue { kind, bytes: bytes.to_vec() }))
    }
}

impl Drop for OwnedValue {
    fn drop(&mut self) {
        memory::take(-(self.bytes.len() as i64));
    }
}

impl ToSql for OwnedValue {
    fn to_sql(&self, result: Assign) -> Result<()> {
        match self.kind {
            ValueRef::Text(_) => ValueRef::Text(&self.bytes).to_sql(result),
            ValueRef::Blob(_) => ValueRef::Blob(&self.bytes).to_sql(result),
            number => number.to_sql(result),
        }
    }
}
