//! The encoding of changes in a record. Part of the replicated format.
//!
//! A record is a sequence of items, each a tag byte followed by [packed](crate::exec::packed)
//! values. A header names the table and columns of the items after it. Every record starts with
//! one, so decoding needs neither the schema nor earlier records.

use std::ffi::c_int;
use std::sync::Arc;

use bytes::Buf;
use quorumlite_base::changes::{Change, ChangeOp};
use quorumlite_base::error::Result;
use quorumlite_base::value::Value;
use rusqlite::types::ValueRef;

use crate::exec::packed::{pack_ref, unpack};
use crate::feeds::hook::RowChange;

/// The table name, the number of columns, and their names.
const HEADER: u8 = 0;
/// One row: its rowid or NULL, and its values.
const INSERT: u8 = 1;
const DELETE: u8 = 2;
/// The old and the new row.
const UPDATE: u8 = 3;
const UPDATE_KEY: u8 = 4;
/// The SQL text.
const SCHEMA: u8 = 5;
pub(super) const RESET: u8 = 6;

/// A stored column.
pub(super) struct Column {
    /// Its position in the table, counting virtual columns.
    pub number: c_int,
    pub name: String,
    pub has_real_affinity: bool,
    pub is_key: bool,
}

/// What is needed to encode the rows of a table.
pub(super) struct Layout {
    pub header: Vec<u8>,
    pub columns: Vec<Column>,
    pub has_rowid: bool,
    /// A name of the rowid that no column has.
    pub rowid_name: Option<&'static str>,
}

impl Column {
    fn encode(&self, value: ValueRef<'_>, out: &mut Vec<u8>) {
        let value = match value {
            // The hook omits this conversion for the default of an added column.
            ValueRef::Integer(integer) if self.has_real_affinity => ValueRef::Real(integer as f64),
            ValueRef::Text(text) if std::str::from_utf8(text).is_err() => ValueRef::Blob(text),
            value => value,
        };
        pack_ref(value, out);
    }
}

impl Layout {
    /// Replaces the content of `out` with the item for `change`.
    pub(super) fn encode(&self, change: &RowChange<'_>, out: &mut Vec<u8>) -> Result<()> {
        let tag = match (change.old_rowid, change.new_rowid) {
            (None, _) => INSERT,
            (_, None) => DELETE,
            _ => UPDATE,
        };
        out.clear();
        out.push(tag);
        let mut keys = [Vec::new(), Vec::new()];
        for (is_new, rowid) in [(false, change.old_rowid), (true, change.new_rowid)] {
            let Some(rowid) = rowid else { continue };
            pack_ref(if self.has_rowid { ValueRef::Integer(rowid) } else { ValueRef::Null }, out);
            for column in &self.columns {
                let start = out.len();
                column.encode(change.value(is_new, column.number)?, out);
                if tag == UPDATE && column.is_key {
                    keys[usize::from(is_new)].extend_from_slice(&out[start..]);
                }
            }
        }
        let [old, new] = keys;
        if tag == UPDATE && (old != new || old.is_empty() && change.old_rowid != change.new_rowid) {
            out[0] = UPDATE_KEY;
        }
        Ok(())
    }

    /// The insert of `row`, which has the rowid or NULL, and then the stored columns.
    pub(super) fn encode_existing(&self, row: &rusqlite::Row<'_>) -> rusqlite::Result<Vec<u8>> {
        let mut out = vec![INSERT];
        pack_ref(row.get_ref(0)?, &mut out);
        for (i, column) in self.columns.iter().enumerate() {
            column.encode(row.get_ref(i + 1)?, &mut out);
        }
        Ok(out)
    }
}

pub(super) fn header(table: &str, columns: &[Column]) -> Vec<u8> {
    let mut out = vec![HEADER];
    pack_ref(ValueRef::Text(table.as_bytes()), &mut out);
    pack_ref(ValueRef::Integer(columns.len() as i64), &mut out);
    for column in columns {
        pack_ref(ValueRef::Text(column.name.as_bytes()), &mut out);
    }
    out
}

pub(super) fn schema_item(sql: &str) -> Vec<u8> {
    let mut out = vec![SCHEMA];
    pack_ref(ValueRef::Text(sql.as_bytes()), &mut out);
    out
}

/// The last decoded header. Consecutive records usually have the same one, and then share it.
#[derive(Default)]
pub(super) struct Header<'a> {
    encoded: &'a [u8],
    names: Option<(Arc<str>, Arc<[String]>)>,
}

impl<'a> Header<'a> {
    fn read(&mut self, bytes: &mut &'a [u8]) -> Option<()> {
        let start = *bytes;
        if self.names.is_some() && start.starts_with(self.encoded) {
            bytes.advance(self.encoded.len());
            return Some(());
        }
        let (table, count) = (text(bytes)?, unpack(bytes)?.as_i64()?);
        let columns: Option<Vec<String>> = (0..count).map(|_| text(bytes)).collect();
        self.names = Some((table.into(), columns?.into()));
        self.encoded = &start[..start.len() - bytes.len()];
        Some(())
    }
}

/// `None` if the record is malformed.
pub(super) fn decode<'a>(mut record: &'a [u8], header: &mut Header<'a>) -> Option<Vec<Change>> {
    let bytes = &mut record;
    let mut changes = Vec::with_capacity(1);
    while let Ok(tag) = bytes.try_get_u8() {
        let op = match tag {
            HEADER => {
                header.read(bytes)?;
                continue;
            }
            INSERT => ChangeOp::Insert,
            DELETE => ChangeOp::Delete,
            UPDATE | UPDATE_KEY => ChangeOp::Update,
            SCHEMA => ChangeOp::Schema,
            RESET => ChangeOp::Reset,
            _ => return None,
        };
        let (table, columns) = header.names.clone()?;
        let mut row = |single: ChangeOp| {
            if op != single && op != ChangeOp::Update {
                return Some((None, None));
            }
            let rowid = unpack(bytes)?.as_i64();
            let values = columns.iter().map(|_| unpack(bytes)).collect::<Option<Vec<Value>>>()?;
            Some((rowid, Some(values)))
        };
        let (old_rowid, before) = row(ChangeOp::Delete)?;
        let (new_rowid, after) = row(ChangeOp::Insert)?;
        let sql = if tag == SCHEMA { Some(text(bytes)?) } else { None };
        let key_changed = tag == UPDATE_KEY;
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

fn text(bytes: &mut &[u8]) -> Option<String> {
    match unpack(bytes)? {
        Value::Text(text) => Some(text),
        _ => None,
    }
}
