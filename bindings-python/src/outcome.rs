//! [`Outcome`]: an operation's result, kept until a thread with the GIL converts it.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::errors::Failure;

/// How an operation ended.
pub(crate) type Outcome = Result<Success, Failure>;

type Conversion = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

/// An operation's result before conversion to Python.
pub(crate) enum Success {
    Done,
    Value(Conversion),
}

impl Success {
    /// A value that PyO3 converts.
    pub(crate) fn new<T: for<'py> IntoPyObject<'py> + Send + 'static>(value: T) -> Self {
        Self::custom(move |py| value.into_py_any(py))
    }

    /// A list of `items`, each passed through `wrap`.
    pub(crate) fn list<T, U>(items: Vec<T>, wrap: impl Fn(T) -> U) -> Self
    where
        U: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        let items: Vec<U> = items.into_iter().map(wrap).collect();
        Self::new::<Vec<U>>(items)
    }

    /// A result that its own module converts.
    pub(crate) fn custom(
        convert: impl FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send + 'static,
    ) -> Self {
        Success::Value(Box::new(convert))
    }

    /// The Python object.
    pub(crate) fn into_py(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self {
            Success::Done => Ok(py.None()),
            Success::Value(convert) => convert(py),
        }
    }
}
