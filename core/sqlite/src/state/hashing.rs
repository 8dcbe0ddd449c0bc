//! Unambiguous hashing of values. Part of the replicated format.

use quorumlite_base::value::Value;
use sha2::{Digest, Sha256};

use crate::state::record::CommandResult;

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

/// The result digest after a command; never 0. Messages and column names are left out, because
/// releases of SQLite word them differently.
pub(crate) fn chain(digest: u64, context: [u64; 3], result: &CommandResult) -> u64 {
    let mut digest = mix(digest, &context);
    let results = match result {
        Ok(results) => results,
        Err(error) => return mix_bytes(digest, u8::MAX, error.code().as_bytes()).max(1),
    };
    for result in results {
        let (rowid, rows) = (result.last_insert_rowid.cast_unsigned(), result.rows.values());
        digest = mix(digest, &[result.rows_affected, rowid, rows.len() as u64]);
        for value in rows.iter().flatten() {
            digest = match value {
                Value::Null => mix(digest, &[NULL.into()]),
                Value::Integer(v) => mix(digest, &[INTEGER.into(), v.cast_unsigned()]),
                Value::Real(v) => mix(digest, &[REAL.into(), v.to_bits()]),
                Value::Text(v) => mix_bytes(digest, TEXT, v.as_bytes()),
                Value::Blob(v) => mix_bytes(digest, BLOB, v),
            };
        }
    }
    digest.max(1)
}

/// Each step is a bijection, so digests that differ keep differing after equal results. This
/// detects accidents, not attacks.
fn mix(digest: u64, words: &[u64]) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    words.iter().fold(digest, |digest, word| {
        let product = (digest ^ word).wrapping_add(1).wrapping_mul(ODD);
        product ^ (product >> 32)
    })
}

fn mix_bytes(digest: u64, tag: u8, bytes: &[u8]) -> u64 {
    mix(digest, &[tag.into(), bytes.len() as u64, crc32c::crc32c(bytes).into()])
}
