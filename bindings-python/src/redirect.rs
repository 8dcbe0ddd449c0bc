//! The native side of `quorumlite.install`. See [`quorumlite_cli::redirect`].

use std::ffi::OsString;
use std::path::PathBuf;

use pyo3::prelude::*;
use quorumlite_cli::redirect;

use crate::errors::to_py;

#[pyfunction]
pub(crate) fn redirect_install(
    py: Python<'_>,
    files: Vec<PathBuf>,
) -> PyResult<Vec<(&'static str, OsString)>> {
    redirect::install(&files).map_err(|e| to_py(py, e))
}

#[pyfunction]
pub(crate) fn redirect_resolve(path: PathBuf) -> OsString {
    redirect::resolve(&path).into()
}

#[pyfunction]
pub(crate) fn redirect_must_start(file: PathBuf, position: usize) -> bool {
    redirect::must_start(&file, position)
}

#[pyfunction]
pub(crate) fn redirect_finish() {
    redirect::finish();
}
