//! Operations on data directories that no node has open.

use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::convert;
use crate::generated::{CheckReport, Recovery};
use crate::process::{CallGuard, Process, detached};

/// Checks a data directory on the calling thread, without the GIL: the fields of
/// `quorumlite.CheckReport`.
#[pyfunction]
pub(crate) fn check<'py>(py: Python<'py>, dir: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyDict>> {
    let call = CallGuard::begin(Process::current()).map_err(|f| f.into_py(py))?;
    let dir = convert::path("dir", dir)?;
    let report = detached(py, &call, || quorumlite::check(dir))?;
    CheckReport::from(report).into_pyobject(py)
}

/// Recovers a lost quorum on the calling thread, without the GIL: the fields of
/// `quorumlite.Recovery`.
#[pyfunction]
pub(crate) fn recover_lost_quorum(py: Python<'_>, dir: &Bound<'_, PyAny>) -> PyResult<Py<PyDict>> {
    let call = CallGuard::begin(Process::current()).map_err(|f| f.into_py(py))?;
    let dir = convert::path("dir", dir)?;
    let recovery = detached(py, &call, || quorumlite::recover_lost_quorum(dir))?;
    Ok(Recovery::from(recovery).into_pyobject(py)?.unbind())
}

/// Removes a device's data on the calling thread, without the GIL.
#[pyfunction]
pub(crate) fn sign_out_directory(
    py: Python<'_>,
    dir: &Bound<'_, PyAny>,
    discard_pending: bool,
) -> PyResult<()> {
    let call = CallGuard::begin(Process::current()).map_err(|f| f.into_py(py))?;
    let dir = convert::path("dir", dir)?;
    detached(py, &call, || quorumlite::sign_out(dir, discard_pending))
}
