//! The per-row loops of `executemany`, which would take longer in Python than the inserts.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyTuple};
use quorumlite::driver::MultiRowInsert;
use quorumlite::{Params, Statement};

use crate::convert;

/// The approximate size in bytes of a tuple or list whose values need no adapter; otherwise None.
#[pyfunction]
#[pyo3(signature = (row, /))]
pub(crate) fn plain_size(row: &Bound<'_, PyAny>) -> Option<usize> {
    match row.cast_exact::<PyTuple>() {
        Ok(row) => row.iter_borrowed().map(|value| convert::plain_size(&value)).sum(),
        Err(_) => {
            row.cast_exact::<PyList>().ok()?.iter().map(|value| convert::plain_size(&value)).sum()
        }
    }
}

/// One atomic write of many rows.
pub(crate) enum Batch {
    /// One statement and its parameter sets.
    Repeated(String, Vec<Params>),
    /// Multi-row INSERTs of different lengths.
    Mixed(Vec<Statement>),
}

/// The write that runs `sql` with each of `rows`.
///
/// # Errors
/// `ValueError` if a row does not match the parameters; the errors of converting a value.
pub(crate) fn batch(sql: &Bound<'_, PyAny>, rows: &Bound<'_, PyList>) -> PyResult<Batch> {
    let text = convert::required_text("sql", sql)?;
    let is_named = |insert: &MultiRowInsert<'_>| insert.parameters()[0] != "?";
    let insert = MultiRowInsert::parse(&text)
        .filter(|insert| !is_named(insert) || rows.iter().all(|r| r.is_instance_of::<PyDict>()));
    let Some(insert) = insert else {
        let rows = rows.iter().map(|row| convert::params(&row, None)).collect::<PyResult<_>>()?;
        return Ok(Batch::Repeated(text.clone(), rows));
    };
    let names = PyTuple::new(sql.py(), insert.parameters())?;
    let (named, width) = (is_named(&insert), names.len());
    let mismatch = || PyValueError::new_err(format!("each row must have {width} values"));
    let mut values = Vec::with_capacity(rows.len() * width);
    for row in rows {
        if named {
            for (i, name) in names.iter().enumerate() {
                values.push(convert::parameter(&row.get_item(name)?, i)?);
            }
            continue;
        }
        let row = match row.cast_into::<PyTuple>() {
            Ok(row) => row,
            Err(e) => e.into_inner().cast_into::<PyList>().map_err(|_| mismatch())?.to_tuple(),
        };
        if row.len() != width {
            return Err(mismatch());
        }
        for (i, value) in row.iter_borrowed().enumerate() {
            values.push(convert::parameter(&value, i)?);
        }
    }
    let statements = insert.statements(values);
    let first = statements.first().map(|first| first.sql.clone());
    let common = first.filter(|sql| statements.iter().all(|s| s.sql == *sql));
    Ok(match common {
        Some(sql) => Batch::Repeated(sql, statements.into_iter().map(|s| s.params).collect()),
        None => Batch::Mixed(statements),
    })
}
