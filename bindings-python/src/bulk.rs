//! The rows of `executemany`, where they are plain ones: the loops that would take longer in Python than SQLite takes to store them.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};
use quorumlite::{Statement, Value};

use crate::convert;

/// Whether each of `rows` is a tuple or a list of nothing but values of exactly these `types`.
#[pyfunction]
#[pyo3(signature = (rows, types, /))]
pub(crate) fn are_plain(rows: &Bound<'_, PyList>, types: Vec<Bound<'_, PyAny>>) -> bool {
    let is_plain = |value: &Bound<'_, PyAny>| {
        types.iter().any(|plain| plain.as_ptr() == value.get_type_ptr().cast())
    };
    rows.iter().all(|row| match row.cast_exact::<PyTuple>() {
        Ok(row) => row.iter_borrowed().all(|value| is_plain(&value)),
        Err(_) => row.cast_exact::<PyList>().is_ok_and(|row| row.iter().all(|v| is_plain(&v))),
    })
}

/// A statement for each of `texts`, with the values of as many of `rows` as it says.
///
/// # Errors
/// `ValueError` where a row is not a tuple or a list of `width` values; those of a value that cannot be stored.
pub(crate) fn statements(
    texts: Vec<(String, usize)>,
    rows: &Bound<'_, PyList>,
    width: usize,
) -> PyResult<Vec<Statement>> {
    let no_row = || PyValueError::new_err(format!("each row must be a sequence of {width} values"));
    let mut rows = rows.iter();
    let mut statements = Vec::with_capacity(texts.len());
    for (sql, count) in texts {
        let mut values: Vec<Value> = Vec::with_capacity(count.min(rows.len()) * width);
        for row in rows.by_ref().take(count) {
            let row = match row.cast_into::<PyTuple>() {
                Ok(row) => row,
                Err(other) => {
                    other.into_inner().cast_into::<PyList>().map_err(|_| no_row())?.to_tuple()
                }
            };
            if row.len() != width {
                return Err(no_row());
            }
            for (i, value) in row.iter_borrowed().enumerate() {
                values.push(convert::parameter(&value, i)?);
            }
        }
        statements.push(Statement::new(sql, values));
    }
    Ok(statements)
}
