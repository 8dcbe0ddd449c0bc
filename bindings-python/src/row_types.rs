//! [`Plan`]: makes instances of the application's classes from rows. `_row_types.py` reads the class.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyTuple};

use crate::process::{CallGuard, Process};

/// A `_Plan` of `_row_types.py`, which describes the parts.
pub(crate) struct Plan<'py> {
    make: Bound<'py, PyAny>,
    is_positional: bool,
    sources: Vec<Source<'py>>,
    /// Following it runs Python code.
    _call: CallGuard,
}

/// A `_Source` of `_row_types.py`.
struct Source<'py> {
    name: Bound<'py, PyAny>,
    position: usize,
    kept: Vec<Bound<'py, PyAny>>,
    convert: Bound<'py, PyAny>,
}

impl<'py> Plan<'py> {
    pub(crate) fn new(row_type: &Bound<'py, PyAny>, columns: Py<PyTuple>) -> PyResult<Self> {
        let py = row_type.py();
        let call = CallGuard::begin(Process::current()).map_err(|f| f.into_py(py))?;
        let (make, is_positional, sources): (_, _, Bound<'py, PyTuple>) =
            planner(py)?.call1((row_type, columns))?.extract()?;
        let sources = sources.iter().map(|source| Source::new(&source)).collect::<PyResult<_>>()?;
        Ok(Plan { make, is_positional, sources, _call: call })
    }

    /// Makes the instance for one row. `value_at` returns the value of the column at a position.
    pub(crate) fn build(
        &self,
        value_at: impl Fn(usize) -> PyResult<Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let py = self.make.py();
        let value = |source: &Source<'py>| source.converted(value_at(source.position)?);
        if self.is_positional {
            let mut arguments = Vec::with_capacity(self.sources.len());
            for source in &self.sources {
                arguments.push(value(source)?);
            }
            return self.make.call1(PyTuple::new(py, arguments)?);
        }
        let by_name = PyDict::new(py);
        for source in &self.sources {
            by_name.set_item(&source.name, value(source)?)?;
        }
        self.make.call1((by_name,))
    }
}

impl<'py> Source<'py> {
    fn new(fields: &Bound<'py, PyAny>) -> PyResult<Self> {
        let (name, position, kept, convert): (_, _, Bound<'py, PyTuple>, _) = fields.extract()?;
        Ok(Source { name, position, kept: kept.iter().collect(), convert })
    }

    fn converted(&self, value: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let class = value.get_type_ptr().cast();
        let is_kept = self.kept.iter().any(|kept| kept.as_ptr() == class);
        if is_kept { Ok(value) } else { self.convert.call1((value,)) }
    }
}

/// An import costs more than a query. The function is not kept, because the package may be imported
/// again, with new classes for its errors.
fn planner(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    static MODULES: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let module = intern!(py, "quorumlite._row_types");
    let function = intern!(py, "plan");
    let loaded = MODULES.import(py, "sys", "modules")?.get_item(module);
    loaded.and_then(|it| it.getattr(function)).or_else(|_| py.import(module)?.getattr(function))
}
