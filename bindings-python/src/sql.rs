//! The core's functions on SQL text, for `dbapi2`.

use pyo3::prelude::*;
use pyo3::types::PyList;
use quorumlite::driver;

use crate::calls::converting;

/// Return whether the text ends with a complete SQL statement. The SQL is not validated.
#[pyfunction]
pub(crate) fn complete_statement(statement: &str) -> bool {
    driver::is_complete(statement)
}

/// The first keyword in upper case, or None if the text holds no statement.
#[pyfunction]
pub(crate) fn first_keyword(sql: &str) -> Option<String> {
    (!driver::is_blank(sql)).then(|| driver::first_keyword(sql).to_ascii_uppercase())
}

#[pyfunction]
pub(crate) fn split_script<'py>(py: Python<'py>, sql: &str) -> PyResult<Bound<'py, PyList>> {
    converting(py, || PyList::new(py, driver::split_script(sql).collect::<Vec<_>>()))
}

#[pyfunction]
pub(crate) fn split_at_parameters<'py>(py: Python<'py>, sql: &str) -> PyResult<Bound<'py, PyList>> {
    converting(py, || PyList::new(py, driver::split_at_parameters(sql)))
}

#[pyfunction]
pub(crate) fn limit(category: i32) -> Option<i32> {
    driver::limit(category)
}
