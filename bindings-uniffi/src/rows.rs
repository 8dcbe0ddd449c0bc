//! [`Rows`]: a result as one buffer, which `PackedRows.kt` and `PackedRows.swift` decode several
//! times faster than generated code decodes nested lists.
//!
//! ```text
//! rows  = columns:u32 rows:u32 (name:value declared_type:value){columns} value{rows * columns}
//! value = 1 i64 | 2 f64 | 3 length:u32 utf8 | 4 length:u32 bytes | 5
//! ```
//!
//! Numbers are big-endian. The one-byte tags are SQLite's type codes. A result without columns,
//! which is that of most writes, may also have no bytes at all.

use quorumlite::Value;

use crate::bytes::Bytes;

const INTEGER: u8 = 1;
const FLOAT: u8 = 2;
const TEXT: u8 = 3;
const BLOB: u8 = 4;
const NULL: u8 = 5;

/// The rows of a query or RETURNING clause.
#[derive(Debug, Clone, PartialEq, uniffi::Record)]
pub struct Rows {
    /// The columns and the values, in the format of this module.
    pub packed: Bytes,
}

impl Rows {
    /// Packs the columns of `head`, and takes from `rows` until the buffer exceeds `max_bytes`.
    pub(crate) fn pack(
        head: &quorumlite::Rows,
        rows: impl Iterator<Item = impl AsRef<[Value]>>,
        max_bytes: usize,
    ) -> Rows {
        let mut out = Vec::with_capacity(512);
        out.extend((head.columns().len() as u32).to_be_bytes());
        out.extend([0; 4]);
        for (name, declared) in head.columns().iter().zip(head.declared_types()) {
            put_bytes(&mut out, TEXT, name.as_bytes());
            match declared {
                Some(declared) => put_bytes(&mut out, TEXT, declared.as_bytes()),
                None => out.push(NULL),
            }
        }
        let mut count = 0u32;
        for row in rows {
            for value in row.as_ref() {
                put(&mut out, value);
            }
            count += 1;
            if out.len() > max_bytes {
                break;
            }
        }
        out[4..8].copy_from_slice(&count.to_be_bytes());
        Rows { packed: Bytes(out) }
    }
}

impl From<&quorumlite::Rows> for Rows {
    fn from(rows: &quorumlite::Rows) -> Self {
        if rows.columns().is_empty() {
            return Rows { packed: Bytes(Vec::new()) };
        }
        Rows::pack(rows, rows.values().iter(), usize::MAX)
    }
}

impl From<quorumlite::Rows> for Rows {
    fn from(rows: quorumlite::Rows) -> Self {
        (&rows).into()
    }
}

fn put(out: &mut Vec<u8>, value: &Value) {
    let (tag, number) = match value {
        Value::Integer(v) => (INTEGER, v.to_be_bytes()),
        Value::Real(v) => (FLOAT, v.to_be_bytes()),
        Value::Text(v) => return put_bytes(out, TEXT, v.as_bytes()),
        Value::Blob(v) => return put_bytes(out, BLOB, v),
        Value::Null => return out.push(NULL),
    };
    out.push(tag);
    out.extend_from_slice(&number);
}

/// SQLite's values are shorter than 2 GiB.
fn put_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    out.extend_from_slice(bytes);
}
