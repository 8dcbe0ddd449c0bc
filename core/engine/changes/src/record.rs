//! The encoding of changes in the records of a feed. Part of the replicated format.
//!
//! ```text
//! record = (header | change)*, beginning with a header
//! header = 0, table, number of columns, column*
//! change = 1 + place in OPS, [old rowid, value*], [new rowid, value*], [key changed], [SQL]
//! value  = 0 | 1, i64 | 2, f64 | 3, length: u32, text | 4, length: u32, bytes
//! ```
//!
//! Tags are bytes, all other fields are values, and numbers are little-endian. A header names the
//! table of the changes after it, so decoding needs neither the schema nor earlier records.

use std::sync::Arc;

use bytes::{Buf, BufMut};
use quorumlite_base::changes::{Change, ChangeOp};
use quorumlite_base::value::Value;

const MAX_RECORD: usize = 256 << 10;
const HEADER: u8 = 0;
const OPS: [ChangeOp; 5] =
    [ChangeOp::Insert, ChangeOp::Update, ChangeOp::Delete, ChangeOp::Schema, ChangeOp::Reset];

const NULL: u8 = 0;
const INTEGER: u8 = 1;
const REAL: u8 = 2;
const TEXT: u8 = 3;
const BLOB: u8 = 4;

type Names = (Arc<str>, Arc<[String]>);

/// Packs changes into records of at most 256 KiB. A record with a single change may be larger.
#[derive(Default)]
pub struct RecordWriter {
    record: Vec<u8>,
    /// The names in the last header in `record`.
    names: Option<Names>,
}

impl RecordWriter {
    /// Adds `change`, whose fields must fit its `op`. If it does not fit in the current record,
    /// returns that and starts another.
    pub fn push(&mut self, change: &Change) -> Option<Vec<u8>> {
        let start = self.record.len();
        self.append(change);
        if start == 0 || self.record.len() <= MAX_RECORD {
            return None;
        }
        self.record.truncate(start);
        let full = self.finish();
        self.append(change);
        full
    }

    /// Returns the current record unless it is empty, and starts another.
    pub fn finish(&mut self) -> Option<Vec<u8>> {
        Some(std::mem::take(self).record).filter(|record| !record.is_empty())
    }

    fn append(&mut self, change: &Change) {
        let out = &mut self.record;
        let names = Some((change.table.clone(), change.columns.clone()));
        if self.names != names {
            self.names = names;
            out.push(HEADER);
            put_bytes(TEXT, change.table.as_bytes(), out);
            put(&Value::Integer(change.columns.len() as i64), out);
            for column in change.columns.iter() {
                put_bytes(TEXT, column.as_bytes(), out);
            }
        }
        out.extend((1..).zip(OPS).find_map(|(tag, op)| (op == change.op).then_some(tag as u8)));
        for (rowid, row) in [(change.old_rowid, &change.before), (change.new_rowid, &change.after)]
        {
            if let Some(values) = row {
                for value in [rowid.into()].iter().chain(values) {
                    put(value, out);
                }
            }
        }
        if change.op == ChangeOp::Update {
            put(&change.key_changed.then_some(1).into(), out);
        }
        if let Some(sql) = &change.sql {
            put_bytes(TEXT, sql.as_bytes(), out);
        }
    }
}

/// The changes in a record of [`RecordWriter`], or `None` if it is malformed. The changes after
/// one header share its names.
pub fn decode(mut record: &[u8]) -> Option<Vec<Change>> {
    let bytes = &mut record;
    let mut changes = Vec::new();
    let mut names = None::<Names>;
    while let Ok(tag) = bytes.try_get_u8() {
        if tag == HEADER {
            let table = take_text(bytes)?;
            let count = take(bytes)?.as_i64()?;
            let columns: Option<Vec<String>> = (0..count).map(|_| take_text(bytes)).collect();
            names = Some((table.into(), columns?.into()));
            continue;
        }
        let op = *OPS.get(usize::from(tag) - 1)?;
        let (table, columns) = names.clone()?;
        let mut row = |single: ChangeOp| {
            if op != single && op != ChangeOp::Update {
                return Some((None, None));
            }
            let rowid = take(bytes)?.as_i64();
            Some((rowid, Some(columns.iter().map(|_| take(bytes)).collect::<Option<_>>()?)))
        };
        let (old_rowid, before) = row(ChangeOp::Delete)?;
        let (new_rowid, after) = row(ChangeOp::Insert)?;
        let key_changed = op == ChangeOp::Update && !take(bytes)?.is_null();
        let sql = if op == ChangeOp::Schema { Some(take_text(bytes)?) } else { None };
        changes.push(Change {
            op,
            table,
            columns,
            before,
            after,
            old_rowid,
            new_rowid,
            key_changed,
            sql,
        });
    }
    Some(changes)
}

fn put(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.push(NULL),
        Value::Integer(integer) => out.extend([INTEGER].into_iter().chain(integer.to_le_bytes())),
        Value::Real(real) => out.extend([REAL].into_iter().chain(real.to_le_bytes())),
        Value::Text(text) => put_bytes(TEXT, text.as_bytes(), out),
        Value::Blob(bytes) => put_bytes(BLOB, bytes, out),
    }
}

/// A row has under 2 GiB, and so under 3 GiB when converted from UTF-16.
fn put_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    out.put_u32_le(bytes.len() as u32);
    out.extend_from_slice(bytes);
}

fn take(bytes: &mut &[u8]) -> Option<Value> {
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

fn take_text(bytes: &mut &[u8]) -> Option<String> {
    match take(bytes)? {
        Value::Text(text) => Some(text),
        _ => None,
    }
}
