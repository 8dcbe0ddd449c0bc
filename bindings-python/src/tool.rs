//! The command line tool, which `python -m quorumlite` runs.

use std::ffi::OsString;

use pyo3::prelude::*;

/// Runs the tool with these arguments, and returns its exit status.
#[pyfunction]
pub(crate) fn run_tool(py: Python<'_>, arguments: Vec<OsString>) -> i32 {
    py.detach(|| quorumlite_cli::main(arguments))
}
