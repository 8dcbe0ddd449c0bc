//! The core's driver support, for `dbapi2`.

use std::ffi::OsString;
use std::path::PathBuf;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorumlite::driver::{self, UrlValue};

use crate::errors::to_py;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::options::parsed;
use crate::outcome::Success;
use crate::process::{Process, detached};

/// The path at which SQLite opens the node's database, and the PRAGMA that it must run first.
#[pyfunction]
pub(crate) fn driver_file(
    py: Python<'_>,
    node: &NativeNode,
    consistency: &Bound<'_, PyAny>,
) -> PyResult<(OsString, String)> {
    let (call, node) = node.begin(py)?;
    let consistency =
        (!consistency.is_none()).then(|| parsed("consistency", consistency)).transpose()?;
    let file = detached(py, &call, || driver::file(&node, consistency, None))?;
    Ok((file.path.into(), file.pragma))
}

/// Adds the VFS to the SQLite that `library` exports or links to. Returns false if it has none.
#[pyfunction]
pub(crate) fn register_vfs(py: Python<'_>, library: PathBuf) -> PyResult<bool> {
    quorumlite::driver::register_in(&library).map_err(|e| to_py(py, e))
}

/// Makes Ctrl-C end the calling thread's waits for a node, until SIGINT gets another handler.
#[pyfunction]
pub(crate) fn watch_ctrl_c() {
    #[cfg(unix)]
    crate::ctrl_c::watch();
}

/// Starts to close the shared nodes that no connection uses.
#[pyfunction]
pub(crate) fn close_lingering(py: Python<'_>) -> PyResult<Operation> {
    let process = Process::current();
    if process.stopping() || process.running_runtime().is_none() {
        return Ok(Operation::ended(process, Ok(Success::Done)));
    }
    let work = async {
        driver::close_lingering().await;
        Ok(Success::Done)
    };
    Operation::start(process, work).map_err(|f| f.into_py(py))
}

/// The arguments of `open` that a `quorumlite:` URL specifies, including `dir`.
#[pyfunction]
pub(crate) fn parse_url<'py>(py: Python<'py>, url: &str) -> PyResult<Bound<'py, PyDict>> {
    let (dir, options) = driver::parse_url(url).map_err(|e| to_py(py, e))?;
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
}
