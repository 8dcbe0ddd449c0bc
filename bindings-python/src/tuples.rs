//! [`Tuples`]: a session's result rows in the form of PEP 249.

use std::sync::atomic::{AtomicUsize, Ordering};

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorumlite::Rows;

use crate::gc::converting;
use crate::rows::tuple_of;

/// An iterator over rows as plain tuples.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct Tuples {
    rows: Rows,
    next: AtomicUsize,
}

impl Tuples {
    pub(crate) fn new(rows: Rows) -> Tuples {
        Tuples { rows, next: AtomicUsize::new(0) }
    }
}

#[pymethods]
impl Tuples {
    #[getter]
    fn columns<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        converting(py, || PyTuple::new(py, self.rows.columns().iter()))
    }

    #[getter]
    fn declared_types<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let types: Vec<_> = self.rows.declared_types().collect();
        converting(py, || PyTuple::new(py, types))
    }

    fn __iter__(slf: PyRef<'_, Self>) -> PyRef<'_, Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyTuple>>> {
        let row = self.rows.values().get(self.next.fetch_add(1, Ordering::Relaxed));
        row.map(|values| tuple_of(py, values)).transpose()
    }
}
