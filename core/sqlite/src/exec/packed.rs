//! A compact encoding for long runs of values, and [`Repeats`], which uses it.
//!
//! A value is a type byte, followed by a number's 8 bytes, or by a 4-byte length and the content.
//! Numbers are little-endian. Part of the replicated format.

use bytes::{Buf, BufMut, Bytes};
use quorumlite_base::statement::Params;
use quorumlite_base::value::Value;
use rusqlite::types::ValueRef;

use crate::state::hashing::{BLOB, INTEGER, NULL, REAL, TEXT};

/// Appends `value`, which must be shorter than 4 GiB.
pub(crate) fn pack(value: &Value, out: &mut Vec<u8>) {
    let value = match value {
        Value::Null => ValueRef::Null,
        Value::Integer(integer) => ValueRef::Integer(*integer),
        Value::Real(real) => ValueRef::Real(*real),
        Value::Text(text) => ValueRef::Text(text.as_bytes()),
        Value::Blob(blob) => ValueRef::Blob(blob),
    };
    pack_ref(value, out);
}

/// As [`pack`]. Text must be valid UTF-8.
pub(crate) fn pack_ref(value: ValueRef<'_>, out: &mut Vec<u8>) {
    let (tag, content): (u8, &[u8]) = match value {
        ValueRef::Null => (NULL, &[]),
        ValueRef::Integer(integer) => (INTEGER, &integer.to_le_bytes()),
        ValueRef::Real(real) => (REAL, &real.to_le_bytes()),
        ValueRef::Text(text) => (TEXT, text),
        ValueRef::Blob(blob) => (BLOB, blob),
    };
    out.push(tag);
    if matches!(tag, TEXT | BLOB) {
        out.put_u32_le(content.len() as u32);
    }
    out.extend_from_slice(content);
}

/// Takes the next value from `bytes`. `None` if it is malformed.
pub(crate) fn unpack(bytes: &mut &[u8]) -> Option<Value> {
    let content = |bytes: &mut &[u8]| {
        let length = bytes.try_get_u32_le().ok()? as usize;
        bytes.split_off(..length).map(<[u8]>::to_vec)
    };
    Some(match bytes.try_get_u8().ok()? {
        NULL => Value::Null,
        INTEGER => Value::Integer(bytes.try_get_i64_le().ok()?),
        REAL => Value::Real(bytes.try_get_f64_le().ok()?),
        TEXT => Value::Text(String::from_utf8(content(bytes)?).ok()?),
        BLOB => Value::Blob(content(bytes)?),
        _ => return None,
    })
}

/// The values of parameter sets that have the same length and names as a statement's own.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Repeats(pub Bytes);

impl Repeats {
    /// Takes parameter sets from the front of `rest` while they match `first` and total at most
    /// `max_bytes`.
    pub fn take(first: &Params, rest: &mut &[Params], max_bytes: usize) -> Repeats {
        let mut packed = Vec::new();
        while let [next, later @ ..] = *rest
            && !first.is_empty()
            && packed.len() + next.size() <= max_bytes
        {
            match (first, next) {
                (Params::Positional(first), Params::Positional(next))
                    if first.len() == next.len() =>
                {
                    next.iter().for_each(|value| pack(value, &mut packed));
                }
                (Params::Named(first), Params::Named(next))
                    if first.iter().map(|(name, _)| name).eq(next.iter().map(|(name, _)| name)) =>
                {
                    next.iter().for_each(|(_, value)| pack(value, &mut packed));
                }
                _ => break,
            }
            *rest = later;
        }
        Repeats(packed.into())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Replaces the values of `params` with the next ones in `bytes`. `None` if they are malformed.
pub(crate) fn unpack_into(params: &mut Params, bytes: &mut &[u8]) -> Option<()> {
    let next = |value: &mut Value| unpack(bytes).map(|next| *value = next);
    match params {
        _ if params.is_empty() => None,
        Params::Positional(values) => values.iter_mut().try_for_each(next),
        Params::Named(values) => values.iter_mut().map(|(_, value)| value).try_for_each(next),
    }
}

#[cfg(test)]
mod tests {
    use quorumlite_base::params;

    use super::*;

    #[test]
    fn matching_parameter_sets_round_trip_and_truncated_ones_are_rejected() {
        let mut first = params![0, 0, 0, 0, 0];
        let sets = [params![Value::Null, i64::MIN, 0.5, "é", vec![0_u8, 255]], params![1]];
        let mut rest = &sets[..];
        let Repeats(bytes) = Repeats::take(&first, &mut rest, 1000);
        assert_eq!(rest, &sets[1..]);
        for length in 0..bytes.len() {
            assert_eq!(unpack_into(&mut first, &mut &bytes[..length]), None);
        }
        unpack_into(&mut first, &mut &bytes[..]).unwrap();
        assert_eq!(first, sets[0]);
    }
}
