//! Converts SQL values and results to their messages, and back.

use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::statement::{DeclaredTypes, ExecuteResult, Rows};
use quorumlite_base::value::Value;

use crate::proto;

pub fn value_to_proto(value: &Value) -> proto::Value {
    use proto::value::Kind;
    let kind = match value {
        Value::Null => None,
        Value::Integer(v) => Some(Kind::Integer(*v)),
        Value::Real(v) => Some(Kind::Real(*v)),
        Value::Text(v) => Some(Kind::Text(v.clone())),
        Value::Blob(v) => Some(Kind::Blob(v.clone())),
    };
    proto::Value { kind }
}

pub fn value_from_proto(value: proto::Value) -> Value {
    use proto::value::Kind;
    match value.kind {
        None => Value::Null,
        Some(Kind::Integer(v)) => Value::Integer(v),
        Some(Kind::Real(v)) => Value::Real(v),
        Some(Kind::Text(v)) => Value::Text(v),
        Some(Kind::Blob(v)) => Value::Blob(v),
    }
}

pub fn rows_to_proto(rows: &Rows) -> proto::Rows {
    proto::Rows {
        columns: rows.columns().to_vec(),
        row_count: rows.len() as u64,
        values: rows.values().iter().flatten().map(value_to_proto).collect(),
        declared_types: rows.types().0.clone(),
    }
}

pub fn rows_from_proto(rows: Option<proto::Rows>) -> Result<Rows> {
    let rows = rows.unwrap_or_default();
    let width = rows.columns.len();
    if (width as u64).checked_mul(rows.row_count) != Some(rows.values.len() as u64) {
        return Err(malformed("rows"));
    }
    // Rows without columns do not exist; their count would be unbounded.
    if width == 0 {
        return Ok(Rows::default());
    }
    let mut out = Vec::with_capacity(rows.row_count as usize);
    let mut values = rows.values.into_iter().map(value_from_proto);
    loop {
        let row: Vec<Value> = values.by_ref().take(width).collect();
        if row.is_empty() {
            let declared = DeclaredTypes(rows.declared_types);
            return Ok(Rows::new(rows.columns, out).with_types(declared));
        }
        out.push(row);
    }
}

pub fn result_to_proto(result: &ExecuteResult) -> proto::ExecuteResult {
    let ExecuteResult {
        rows_affected,
        indirect_changes,
        last_insert_rowid,
        index,
        ref rows,
        outbox_id: _,
    } = *result;
    let rows = (!rows.columns().is_empty()).then(|| rows_to_proto(rows));
    proto::ExecuteResult { rows_affected, indirect_changes, last_insert_rowid, index, rows }
}

pub fn result_from_proto(result: proto::ExecuteResult) -> Result<ExecuteResult> {
    let proto::ExecuteResult { rows_affected, indirect_changes, last_insert_rowid, index, rows } =
        result;
    let rows = rows_from_proto(rows)?;
    Ok(ExecuteResult {
        rows_affected,
        indirect_changes,
        last_insert_rowid,
        index,
        rows,
        outbox_id: None,
    })
}

/// The error for bytes that do not decode.
pub fn malformed(what: &str) -> Error {
    Error::new(
        ErrorCode::MalformedMessage,
        format!("{what} cannot be decoded; check that all nodes run compatible versions"),
    )
}
