//! The core's driver support, for `dbapi2`.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};
use quorumlite::driver::{self, UrlValue};

use crate::errors::to_py;
use crate::gc::converting;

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

/// The arguments of `open` that a `quorumlite:` URL specifies, including `dir`.
#[pyfunction]
pub(crate) fn parse_url<'py>(py: Python<'py>, url: &str) -> PyResult<Bound<'py, PyDict>> {
    let (dir, options) = driver::parse_url(url).map_err(|e| to_py(py, e))?;
    converting(py, || {
        let arguments = PyDict::new(py);
        for (name, value) in options {
            match value {
                UrlValue::Text(v) => arguments.set_item(name, v),
                UrlValue::Bool(v) => arguments.set_item(name, v),
                UrlValue::Integer(v) => arguments.set_item(name, v),
                UrlValue::Seconds(v) => arguments.set_item(name, v),
                UrlValue::List(v) => arguments.set_item(name, v),
            }?;
        }
        arguments.set_item("dir", dir).map(|()| arguments)
    })
}
