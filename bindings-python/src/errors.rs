//! From the core's errors to the exceptions of `quorumlite._errors`.

use quorumlite::ErrorCode;
use std::sync::Mutex;

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::lock::lock;

/// Why an operation gave no result.
pub(crate) enum Failure {
    /// The core returned an error.
    Core(quorumlite::Error),
    /// The core panicked: a bug, which must not take the interpreter down.
    Panic,
    /// The call was made in a child of the process that opened the node.
    Forked,
    /// The runtime cannot make progress, because its file descriptors were closed.
    Lost,
    /// A signal handler has raised this during the call.
    Raised(PyErr),
}

impl Failure {
    /// The error of every call on a closed node.
    pub(crate) fn closed() -> Self {
        Failure::Core(quorumlite::Error::closed())
    }

    /// The Python exception.
    pub(crate) fn into_py(self, py: Python<'_>) -> PyErr {
        let (kind, code, message) = match self {
            Failure::Raised(error) => return error,
            Failure::Core(e) => {
                return make(py, (e.kind().as_str(), e.code().as_str(), e.message()), Some(&e));
            }
            Failure::Panic => (
                "Internal",
                ErrorCode::InternalPanic.as_str(),
                "this call failed with an internal error (a panic); whether a write was applied \
                 is unknown. Please report it, with the output on standard error",
            ),
            Failure::Forked => (
                "Interface",
                ErrorCode::Forked.as_str(),
                "this node was opened before os.fork(), and its threads do not exist in the \
                 child; open the database again in the child, or start the process with \
                 multiprocessing's \"spawn\" method",
            ),
            Failure::Lost => (
                "Internal",
                ErrorCode::InternalPanic.as_str(),
                "other code in this process closed Quorumlite's file descriptors \
                 (os.closerange(), or code that turns a process into a daemon); whether a write \
                 was applied is unknown. Restart the process, and close descriptors before the \
                 first open()",
            ),
        };
        make(py, (kind, code, message), None)
    }
}

impl From<quorumlite::Error> for Failure {
    fn from(e: quorumlite::Error) -> Self {
        Failure::Core(e)
    }
}

/// The Python exception of one of the core's errors.
pub(crate) fn to_py(py: Python<'_>, error: quorumlite::Error) -> PyErr {
    Failure::Core(error).into_py(py)
}

struct Classes {
    by_kind: Py<PyDict>,
    root: Py<PyAny>,
}

/// The exception classes of the most recent import of the package.
static CLASSES: Mutex<Option<Classes>> = Mutex::new(None);

/// Looks the exceptions up, while importing may still run Python code.
pub(crate) fn prepare(py: Python<'_>) -> PyResult<()> {
    let module = py.import("quorumlite._errors")?;
    let by_kind = module.getattr("_BY_KIND")?.cast_into::<PyDict>()?.unbind();
    let root = module.getattr("Error")?.unbind();
    // Dropped when the lock is free again: that may run Python code.
    let _before = lock(&CLASSES).replace(Classes { by_kind, root });
    Ok(())
}

/// Makes an exception without running Python code, its `__init__` included: see `calls.rs`.
fn make(
    py: Python<'_>,
    (kind, code, message): (&str, &str, &str),
    core: Option<&quorumlite::Error>,
) -> PyErr {
    let new = || -> PyResult<Bound<'_, PyAny>> {
        let (by_kind, root) = lock(&CLASSES)
            .as_ref()
            .map(|classes| (classes.by_kind.clone_ref(py), classes.root.clone_ref(py)))
            .ok_or_else(|| PyRuntimeError::new_err("not imported"))?;
        let class = by_kind.bind(py).get_item(kind)?;
        let class = class.unwrap_or_else(|| root.bind(py).clone());
        let exception = class.call_method1("__new__", (&class,))?;
        exception.setattr("args", (message,))?;
        exception.setattr("kind", kind)?;
        exception.setattr("code", code)?;
        exception.setattr("retryable", core.is_some_and(|e| e.retryable()))?;
        exception
            .setattr("maybe_applied", core.map_or(kind == "Internal", |e| e.maybe_applied()))?;
        exception.setattr("leader", core.and_then(|e| e.leader()))?;
        exception.setattr("sqlite_code", core.and_then(|e| e.sqlite_code()))?;
        Ok(exception)
    };
    new().map_or_else(|e| e, PyErr::from_value)
}
