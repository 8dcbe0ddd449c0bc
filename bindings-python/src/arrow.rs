//! Rows as columns of Apache Arrow, which polars, pandas, DuckDB and others read without a Python
//! object for each value
//! (<https://arrow.apache.org/docs/format/CDataInterface/PyCapsuleInterface.html>).

use std::sync::Arc;

use arrow_array::ffi_stream::FFI_ArrowArrayStream;
use arrow_array::{
    ArrayRef, Float64Array, Int64Array, LargeBinaryArray, LargeStringArray, NullArray, RecordBatch,
    RecordBatchIterator, RecordBatchOptions,
};
use arrow_schema::{Field, Schema};
use quorumlite::{Rows, Value};

/// Larger integers may lose precision in a floating-point column.
const EXACT: u64 = 1 << f64::MANTISSA_DIGITS;

/// The rows as a stream of one record batch.
///
/// # Errors
/// A message for the caller if a column's values have no common type.
pub(crate) fn stream(rows: &Rows) -> Result<FFI_ArrowArrayStream, String> {
    let mut fields = Vec::new();
    let mut columns = Vec::new();
    for (i, name) in rows.columns().iter().enumerate() {
        let column = column(rows.values(), i).map_err(|what| {
            format!(
                "column {name:?} holds {what}, but a data frame column must have one type: \
                 convert it in the query, for example with CAST({name} AS TEXT)"
            )
        })?;
        fields.push(Field::new(name, column.data_type().clone(), true));
        columns.push(column);
    }
    let schema = Arc::new(Schema::new(fields));
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    let batch = RecordBatch::try_new_with_options(schema.clone(), columns, &options)
        .map_err(|e| e.to_string())?;
    Ok(FFI_ArrowArrayStream::new(Box::new(RecordBatchIterator::new([Ok(batch)], schema))))
}

/// SQLite types values, not columns. The column gets their common type; integers may mix with
/// floats.
fn column(rows: &[Vec<Value>], i: usize) -> Result<ArrayRef, String> {
    let values = || rows.iter().map(|row| row.get(i).unwrap_or(&Value::Null));
    let has = |kind: fn(&Value) -> bool| values().any(kind);
    let kinds = [
        ("integers", has(|v| matches!(v, Value::Integer(_)))),
        ("real numbers", has(|v| matches!(v, Value::Real(_)))),
        ("text", has(|v| matches!(v, Value::Text(_)))),
        ("BLOBs", has(|v| matches!(v, Value::Blob(_)))),
    ];
    Ok(match kinds.map(|(_, has)| has) {
        [false, false, false, false] => Arc::new(NullArray::new(rows.len())),
        [true, false, false, false] => Arc::new(Int64Array::from_iter(values().map(Value::as_i64))),
        [false, false, true, false] => {
            Arc::new(LargeStringArray::from_iter(values().map(Value::as_str)))
        }
        [false, false, false, true] => {
            Arc::new(LargeBinaryArray::from_iter(values().map(|v| match v {
                Value::Blob(bytes) => Some(&**bytes),
                _ => None,
            })))
        }
        [_, true, false, false] if values().all(is_exact) => {
            Arc::new(Float64Array::from_iter(values().map(|v| match v {
                Value::Real(v) => Some(*v),
                Value::Integer(v) => Some(*v as f64),
                _ => None,
            })))
        }
        _ => {
            let found = kinds.iter().filter(|(_, has)| *has).map(|(name, _)| *name);
            return Err(found.collect::<Vec<_>>().join(" and "));
        }
    })
}

fn is_exact(value: &Value) -> bool {
    !matches!(value, Value::Integer(v) if v.unsigned_abs() > EXACT)
}
