//! Unambiguous hashing of values. Part of the replicated format.

use quorumlite_base::value::Value;
use sha2::{Digest, Sha256};

pub(crate) const NULL: u8 = 0;

pub(crate) const INTEGER: u8 = 1;

pub(crate) const REAL: u8 = 2;

pub(crate) const TEXT: u8 = 3;

pub(crate) const BLOB: u8 = 4;

/// The first 128 bits.
pub(crate) fn finish_128(hash: Sha256) -> [u8; 16] {
    let hash: [u8; 32] = hash.finalize().into();
    std::array::from_fn(|i| hash[i])
}

pub(crate) fn hash_row(row: &[Value]) -> [u8; 32] {
    let mut hash = Sha256::new();
    for value in row {
        match value {
            Value::Null => update(&mut hash, NULL, &[]),
            Value::Integer(v) => update(&mut hash, INTEGER, &v.to_le_bytes()),
            Value::Real(v) => update(&mut hash, REAL, &v.to_bits().to_le_bytes()),
            Value::Text(v) => update(&mut hash, TEXT, v.as_bytes()),
            Value::Blob(v) => update(&mut hash, BLOB, v),
        }
    }
    hash.finalize().into()
}

/// Hashes `bytes` with a tag and a length prefix.
pub(crate) fn update(hash: &mut Sha256, tag: u8, bytes: &[u8]) {
    hash.update([tag]);
    hash.update((bytes.len() as u64).to_le_bytes());
    hash.update(bytes);
}
