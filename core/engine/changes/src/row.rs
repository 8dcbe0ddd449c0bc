//! Rows, and the records that store them: <https://www.sqlite.org/fileformat2.html#record_format>.

use std::cmp::Ordering;

use quorumlite_base::error::Result;
use quorumlite_base::value::Value;

use crate::btree::{Cursor, Encoding, damaged, varint};

pub(crate) struct Row {
    pub rowid: Option<i64>,
    /// One for each stored column.
    pub values: Vec<Value>,
}

/// A row before and after a commit. At least one exists.
pub(crate) struct Pair {
    pub old: Option<Row>,
    pub new: Option<Row>,
}

impl Pair {
    pub(crate) fn both(&self) -> Option<(&Row, &Row)> {
        self.old.as_ref().zip(self.new.as_ref())
    }

    pub(crate) fn is_unchanged(&self) -> bool {
        self.both().is_some_and(|(old, new)| old.rowid == new.rowid && old.has_values_of(new))
    }
}

impl Row {
    pub(crate) fn has_values_of(&self, other: &Row) -> bool {
        !self.differs(other, 0..self.values.len())
    }

    /// Compares types too, and tells 0.0 from -0.0.
    pub(crate) fn differs(&self, other: &Row, columns: impl IntoIterator<Item = usize>) -> bool {
        columns.into_iter().any(|column| match (&self.values[column], &other.values[column]) {
            (Value::Real(a), Value::Real(b)) => a.to_bits() != b.to_bits(),
            (a, b) => a != b,
        })
    }
}

/// The values in the record at `cursor`, up to `limit` of them.
pub(crate) fn fields(cursor: &mut Cursor<'_>, limit: usize) -> Result<Vec<Value>> {
    parse(&cursor.record()?, limit, cursor.file.format.encoding)
        .ok_or_else(|| damaged(cursor.page()))
}

fn parse(record: &[u8], limit: usize, encoding: Encoding) -> Option<Vec<Value>> {
    let (mut types, mut body) = record.split_at_checked(varint(&mut &*record)? as usize)?;
    varint(&mut types)?;
    let mut values = Vec::with_capacity(limit.min(types.len()));
    while !types.is_empty() && values.len() < limit {
        let serial_type = varint(&mut types)? as usize;
        let length = match serial_type {
            0..10 => [0, 1, 2, 3, 4, 6, 8, 8, 0, 0][serial_type],
            _ => serial_type.checked_sub(12)? / 2,
        };
        let bytes = body.split_off(..length)?;
        values.push(match serial_type {
            0 => Value::Null,
            1..7 => {
                let high = i64::from(bytes[0] as i8);
                Value::Integer(
                    bytes[1..].iter().fold(high, |sum, byte| sum << 8 | i64::from(*byte)),
                )
            }
            7 => {
                Some(f64::from_be_bytes(*bytes.first_chunk()?)).filter(|real| !real.is_nan()).into()
            }
            8 | 9 => Value::Integer(serial_type as i64 - 8),
            _ if serial_type % 2 == 1 => text(bytes, encoding),
            _ => bytes.into(),
        });
    }
    Some(values)
}

/// Text that is not valid in its encoding becomes a BLOB.
pub(crate) fn text(bytes: &[u8], encoding: Encoding) -> Value {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (units, []) = bytes.as_chunks() else { return None };
        char::decode_utf16(units.iter().copied().map(unit)).map(|c| c.ok()).collect()
    };
    let text = match encoding {
        Encoding::Utf8 => str::from_utf8(bytes).ok().map(str::to_owned),
        Encoding::Utf16Le => utf16(u16::from_le_bytes),
        Encoding::Utf16Be => utf16(u16::from_be_bytes),
    };
    text.map_or_else(|| bytes.into(), Value::Text)
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Collation {
    Binary,
    NoCase,
    RTrim,
    /// One of the application's own.
    Unknown,
}

impl Collation {
    pub(crate) fn named(name: &str) -> Collation {
        match name.to_ascii_lowercase().as_str() {
            "binary" => Collation::Binary,
            "nocase" => Collation::NoCase,
            "rtrim" => Collation::RTrim,
            _ => Collation::Unknown,
        }
    }

    /// See <https://www.sqlite.org/datatype3.html#sort_order>. An unknown one counts as binary.
    pub(crate) fn compare(self, a: &Value, b: &Value, encoding: Encoding) -> Ordering {
        // The float decides, and the integer where the float is rounded.
        let number = |value: &Value| match *value {
            Value::Integer(integer) => Some((integer as f64, i128::from(integer))),
            Value::Real(real) => Some((real, real as i128)),
            _ => None,
        };
        let class = |value: &Value| match value {
            Value::Null => 0,
            Value::Integer(_) | Value::Real(_) => 1,
            Value::Text(_) => 2,
            Value::Blob(_) => 3,
        };
        let (Value::Text(a), Value::Text(b)) = (a, b) else {
            let order = |value| (class(value), number(value), Value::as_blob(value));
            return order(a).partial_cmp(&order(b)).unwrap_or(Ordering::Equal);
        };
        let lower = |byte: u8| byte.to_ascii_lowercase();
        match (self, encoding) {
            (Collation::NoCase, _) => a.bytes().map(lower).cmp(b.bytes().map(lower)),
            (Collation::RTrim, _) => a.trim_end_matches(' ').cmp(b.trim_end_matches(' ')),
            (_, Encoding::Utf8) => a.cmp(b),
            (_, Encoding::Utf16Be) => a.encode_utf16().cmp(b.encode_utf16()),
            (_, Encoding::Utf16Le) => {
                a.encode_utf16().map(u16::swap_bytes).cmp(b.encode_utf16().map(u16::swap_bytes))
            }
        }
    }
}
