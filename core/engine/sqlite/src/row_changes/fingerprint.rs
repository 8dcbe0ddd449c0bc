//! Compares values by their hashes, so that a device need not send a long one twice. The hashes are
//! stored and sent, so they must never change.

use quorumlite_base::value::Value;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128_with_seed};

const DIGEST_BYTES: usize = size_of::<u128>();
/// Up to here, a float holds every integer.
const MAX_EXACT_FLOAT: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// A short value with the same fingerprint.
pub(crate) fn digest(value: &Value) -> Value {
    let length = match value {
        Value::Text(text) => text.len(),
        Value::Blob(blob) => blob.len(),
        _ => 0,
    };
    if length <= DIGEST_BYTES {
        return value.clone();
    }
    Value::Blob(fingerprint(value).to_le_bytes().into())
}

/// SQL's `IS` without collations. Either value may be a [`digest`].
pub(crate) fn is_same(first: &Value, second: &Value) -> bool {
    first == second || fingerprint(first) == fingerprint(second)
}

/// Stands for the row of `table` that has this `key`.
pub(crate) fn row_id<'a>(table: &str, key: impl Iterator<Item = &'a Value>) -> u128 {
    let mut hash = Xxh3Default::new();
    hash.update(table.to_ascii_lowercase().as_bytes());
    for value in key {
        hash.update(&fingerprint(value).to_le_bytes());
    }
    hash.digest128()
}

fn fingerprint(value: &Value) -> u128 {
    match value {
        Value::Null => 0,
        Value::Integer(integer) => xxh3_128_with_seed(&integer.to_le_bytes(), 1),
        Value::Real(real) if real.fract() == 0.0 && real.abs() <= MAX_EXACT_FLOAT => {
            fingerprint(&Value::Integer(*real as i64))
        }
        Value::Real(real) => xxh3_128_with_seed(&real.to_le_bytes(), 2),
        Value::Text(text) => xxh3_128_with_seed(text.as_bytes(), 3),
        Value::Blob(blob) => match <[u8; DIGEST_BYTES]>::try_from(&blob[..]) {
            Ok(digest) => u128::from_le_bytes(digest),
            Err(_) => xxh3_128_with_seed(blob, 4),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_the_same_as_its_value_only() {
        let long = "a text of more than sixteen bytes";
        let values: [Value; _] =
            [Value::Null, 0.into(), 0.5.into(), "0".into(), long.into(), long.as_bytes().into()];
        for first in &values {
            for second in &values {
                assert_eq!(is_same(&digest(first), second), first == second);
            }
        }
        assert!(is_same(&2.into(), &2.0.into()));
    }
}
