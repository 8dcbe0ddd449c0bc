//! The per-row loops of `executemany`, which would take longer in Python than the inserts.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyTuple};
use quorumlite::Statement;
use quorumlite::driver::MultiRowInsert;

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

/// The statements that run `sql` with each of `rows`.
///
/// # Errors
/// `ValueError` if a row does not match the parameters; the errors of converting a value.
pub(crate) fn statements(
    sql: &Bound<'_, PyAny>,
    rows: &Bound<'_, PyList>,
) -> PyResult<Vec<Statement>> {
    let text = convert::required_text("sql", sql)?;
    let is_named = |insert: &MultiRowInsert<'_>| insert.parameters()[0] != "?";
    let insert = MultiRowInsert::parse(&text)
        .filter(|insert| !is_named(insert) || rows.iter().all(|r| r.is_instance_of::<PyDict>()));
    let Some(insert) = insert else {
        return rows.iter().map(|row| convert::statement(sql, &row)).collect();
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
    Ok(insert.statements(values))
}
