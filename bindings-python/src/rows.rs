//! [`Rows`], [`Row`] and [`Result`]. Values are converted only when accessed, so a large result
//! neither holds the GIL for long nor exists twice in memory.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use pyo3::PyTypeInfo;
use pyo3::exceptions::{
    PyAttributeError, PyIndexError, PyKeyError, PyOverflowError, PyTypeError, PyValueError,
};
use pyo3::prelude::*;
use pyo3::pyclass::CompareOp;
use pyo3::types::{PyBytes, PyCapsule, PyFloat, PyInt, PyList, PySlice, PyString, PyTuple};
use quorumlite::{ExecuteResult, Value};

use crate::arrow;
use crate::convert;
use crate::process::{CallGuard, Process};
use crate::row_types::Plan;

/// Above this many columns a name is looked up in a map instead of one by one.
const FEW_COLUMNS: usize = 16;

/// The number of rows that `repr` shows, and the length of each.
const SHOWN_ROWS: usize = 5;
const SHOWN_CHARACTERS: usize = 200;

/// The columns of a result, shared by all of its rows.
struct Columns {
    names: Arc<[String]>,
    positions: OnceLock<HashMap<String, usize>>,
    tuple: OnceLock<Py<PyTuple>>,
}

impl Columns {
    fn new(names: Arc<[String]>) -> Self {
        Columns { names, positions: OnceLock::new(), tuple: OnceLock::new() }
    }

    /// The position of the first column called `name`; where there is none, of the first one that
    /// differs in the case of its ASCII letters only, as SQLite itself compares names.
    fn position(&self, name: &str) -> Option<usize> {
        self.exact_position(name)
            .or_else(|| self.names.iter().position(|n| n.eq_ignore_ascii_case(name)))
    }

    fn exact_position(&self, name: &str) -> Option<usize> {
        if self.names.len() <= FEW_COLUMNS {
            return self.names.iter().position(|n| n == name);
        }
        let positions = self.positions.get_or_init(|| {
            // The first of two equal names wins: it is inserted last.
            self.names.iter().enumerate().rev().map(|(i, n)| (n.clone(), i)).collect()
        });
        positions.get(name).copied()
    }

    fn tuple(&self, py: Python<'_>) -> PyResult<Py<PyTuple>> {
        if let Some(t) = self.tuple.get() {
            return Ok(t.clone_ref(py));
        }
        let t = PyTuple::new(py, self.names.iter())?.unbind();
        // Another thread may have been first: equal tuples, either will do.
        let _ = self.tuple.set(t.clone_ref(py));
        Ok(t)
    }
}

pub(crate) fn value_to_py<'py>(py: Python<'py>, v: &Value) -> Bound<'py, PyAny> {
    match v {
        Value::Null => py.None().into_bound(py),
        Value::Integer(i) => PyInt::new(py, *i).into_any(),
        Value::Real(f) => PyFloat::new(py, *f).into_any(),
        Value::Text(s) => PyString::new(py, s).into_any(),
        Value::Blob(b) => PyBytes::new(py, b).into_any(),
    }
}

/// The values of a row.
pub(crate) fn tuple_of<'py>(py: Python<'py>, values: &[Value]) -> PyResult<Bound<'py, PyTuple>> {
    PyTuple::new(py, values.iter().map(|v| value_to_py(py, v)))
}

/// A Python index (an `int` or what has `__index__`) as a position, counting negative ones from
/// the end; none if it is out of range. `Err` where it is no index at all.
fn position(index: &Bound<'_, PyAny>, len: usize) -> PyResult<Option<usize>> {
    let i = match index.extract::<isize>() {
        Ok(i) => i,
        Err(e) if e.is_instance_of::<PyOverflowError>(index.py()) => return Ok(None),
        Err(e) => return Err(e),
    };
    let i = if i < 0 { i.saturating_add_unsigned(len) } else { i };
    Ok(usize::try_from(i).ok().filter(|i| *i < len))
}

/// The usual case of [`position`], for which no other type need be ruled out.
fn plain_position(index: &Bound<'_, PyAny>, len: usize) -> Option<usize> {
    if index.get_type_ptr() != PyInt::type_object_raw(index.py()) {
        return None;
    }
    // SAFETY: the thread is attached, and `index` is a live `int`. An overflow gives -1, and raises
    // nothing.
    let i = unsafe { pyo3::ffi::PyLong_AsLongAndOverflow(index.as_ptr(), &mut 0) };
    usize::try_from(i).ok().filter(|i| *i < len)
}

/// Begins a comparison, which may run Python code.
fn comparing(py: Python<'_>) -> PyResult<CallGuard> {
    CallGuard::begin(Process::current()).map_err(|f| f.into_py(py))
}

/// The rows that a query gave: a sequence of Row.
#[pyclass(frozen, module = "quorumlite")]
pub(crate) struct Rows {
    rows: Arc<quorumlite::Rows>,
    columns: Arc<Columns>,
}

impl Rows {
    /// Takes the core's rows over.
    pub(crate) fn new(rows: quorumlite::Rows) -> Self {
        Self::shared(Arc::new(rows))
    }

    pub(crate) fn shared(rows: Arc<quorumlite::Rows>) -> Self {
        let columns = Arc::new(Columns::new(rows.columns().clone()));
        Rows { rows, columns }
    }

    fn row<'py>(&self, py: Python<'py>, i: usize) -> PyResult<Option<Bound<'py, Row>>> {
        row(py, &self.rows, &self.columns, i)
    }

    fn all<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, Row>>> {
        (0..self.rows.len()).map_while(|i| self.row(py, i).transpose()).collect()
    }
}

/// Converts row `i`. It holds only scalars, so the garbage collector need not track it. PyO3 tracks
/// every object by default, which makes a list of many rows a third slower to build.
fn row<'py>(
    py: Python<'py>,
    rows: &quorumlite::Rows,
    columns: &Arc<Columns>,
    i: usize,
) -> PyResult<Option<Bound<'py, Row>>> {
    let Some(values) = rows.values().get(i) else { return Ok(None) };
    let values = tuple_of(py, values)?.unbind();
    let row = Bound::new(py, Row { values, columns: columns.clone() })?;
    for object in [row.as_ptr(), row.get().values.as_ptr()] {
        // SAFETY: the thread is attached and the object is alive. A tracked object has a GC header.
        unsafe {
            if pyo3::ffi::PyObject_GC_IsTracked(object) != 0 {
                pyo3::ffi::PyObject_GC_UnTrack(object.cast());
            }
        }
    }
    Ok(Some(row))
}

#[pymethods]
impl Rows {
    /// The names of the columns, in order.
    #[getter]
    fn columns(&self, py: Python<'_>) -> PyResult<Py<PyTuple>> {
        self.columns.tuple(py)
    }

    /// The type of each column as written in CREATE TABLE; None for an expression, and where it is
    /// not known.
    #[getter]
    fn declared_types<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let types: Vec<_> = self.rows.declared_types().collect();
        PyTuple::new(py, types)
    }

    fn __len__(&self) -> usize {
        self.rows.len()
    }

    fn __getitem__<'py>(
        &self,
        py: Python<'py>,
        index: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let len = self.rows.len();
        if index.is_instance_of::<PySlice>() {
            let at = index.cast::<PySlice>()?.indices(isize::try_from(len)?)?;
            let list = PyList::empty(py);
            let mut i = at.start;
            for _ in 0..at.slicelength {
                if let Some(row) = usize::try_from(i).ok().map(|i| self.row(py, i)).transpose()? {
                    list.append(row)?;
                }
                // Past the last row the sum is not used, and may be anything.
                i = i.wrapping_add(at.step);
            }
            return Ok(list.into_any());
        }
        let Ok(at) = position(index, len) else {
            return Err(PyTypeError::new_err(format!(
                "rows are indexed by int or slice, not {}; to get a column, index a row: \
                 rows[0]['name']",
                index.get_type().name()?
            )));
        };
        match at.map(|i| self.row(py, i)).transpose()?.flatten() {
            Some(row) => Ok(row.into_any()),
            None => Err(PyIndexError::new_err(format!(
                "row {} does not exist; the result has {len} row(s)",
                index.repr()?.to_string_lossy()
            ))),
        }
    }

    fn __iter__(&self) -> RowsIterator {
        RowsIterator {
            rows: self.rows.clone(),
            columns: self.columns.clone(),
            next: std::sync::atomic::AtomicUsize::new(0),
        }
    }

    fn __contains__(&self, py: Python<'_>, item: &Bound<'_, PyAny>) -> PyResult<bool> {
        Ok(self.find(py, item)?.is_some())
    }

    fn __reversed__(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let mut rows = self.all(py)?;
        rows.reverse();
        Ok(PyList::new(py, rows)?.try_iter()?.into_any().unbind())
    }

    /// The rows as instances of `row_type`.
    #[pyo3(signature = (row_type, /))]
    fn as_type<'py>(&self, row_type: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyList>> {
        let py = row_type.py();
        let plan = Plan::new(row_type, self.columns.tuple(py)?)?;
        let list = PyList::empty(py);
        for values in self.rows.values() {
            list.append(plan.build(|i| Ok(value_to_py(py, &values[i])))?)?;
        }
        Ok(list)
    }

    /// The position of the first row that equals `value`.
    #[pyo3(signature = (value, /))]
    fn index(&self, py: Python<'_>, value: &Bound<'_, PyAny>) -> PyResult<usize> {
        self.find(py, value)?.ok_or_else(|| PyValueError::new_err("no row equals this value"))
    }

    /// How many rows equal `value`.
    #[pyo3(signature = (value, /))]
    fn count(&self, py: Python<'_>, value: &Bound<'_, PyAny>) -> PyResult<usize> {
        let _call = comparing(py)?;
        let mut n = 0;
        for row in self.all(py)? {
            n += usize::from(value.eq(row)?);
        }
        Ok(n)
    }

    fn __richcmp__<'py>(
        &self,
        py: Python<'py>,
        other: &Bound<'py, PyAny>,
        op: CompareOp,
    ) -> PyResult<Py<PyAny>> {
        let other = if let Ok(rows) = other.cast::<Rows>() {
            PyList::new(py, rows.get().all(py)?)?
        } else if let Ok(list) = other.cast::<PyList>() {
            list.clone()
        } else {
            return Ok(py.NotImplemented());
        };
        if !matches!(op, CompareOp::Eq | CompareOp::Ne) {
            return Ok(py.NotImplemented());
        }
        let _call = comparing(py)?;
        Ok(PyList::new(py, self.all(py)?)?.rich_compare(other, op)?.unbind())
    }

    fn __copy__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __deepcopy__(slf: Py<Self>, _memo: &Bound<'_, PyAny>) -> Py<Self> {
        slf
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let rows: Vec<_> =
            self.all(py)?.into_iter().map(|row| row.get().values.clone_ref(py)).collect();
        reduced(py, "_rows", (self.columns(py)?, rows))
    }

    /// The rows as columns, for polars.DataFrame(rows), DuckDB, pandas.DataFrame.from_arrow(rows)
    /// and others.
    #[pyo3(signature = (requested_schema=None))]
    fn __arrow_c_stream__<'py>(
        &self,
        py: Python<'py>,
        requested_schema: Option<&Bound<'py, PyAny>>,
    ) -> PyResult<Bound<'py, PyCapsule>> {
        // The protocol allows ignoring the requested schema.
        let _ = requested_schema;
        let stream = py.detach(|| arrow::stream(&self.rows)).map_err(PyValueError::new_err)?;
        PyCapsule::new_with_value(py, stream, c"arrow_array_stream")
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let n = self.rows.len();
        let mut shown = Vec::new();
        for i in 0..n.min(SHOWN_ROWS) {
            if let Some(row) = self.row(py, i)? {
                let row = row.get().__repr__(py)?;
                let cut = row.char_indices().nth(SHOWN_CHARACTERS).map(|(at, _)| at);
                shown.push(cut.map_or(row.clone(), |at| format!("{}…", &row[..at])));
            }
        }
        if n > SHOWN_ROWS {
            shown.push("…".to_string());
        }
        let plural = if n == 1 { "" } else { "s" };
        let columns = self.rows.columns().join(", ");
        Ok(format!("<quorumlite.Rows: {n} row{plural} ({columns}) [{}]>", shown.join(", ")))
    }
}

impl Rows {
    fn find(&self, py: Python<'_>, item: &Bound<'_, PyAny>) -> PyResult<Option<usize>> {
        let _call = comparing(py)?;
        for i in 0..self.rows.len() {
            if let Some(row) = self.row(py, i)?
                && item.eq(row)?
            {
                return Ok(Some(i));
            }
        }
        Ok(None)
    }
}

/// Becomes the first [`Row`] of a result, or `None`.
pub(crate) struct FirstRow(pub(crate) quorumlite::Rows);

impl<'py> IntoPyObject<'py> for FirstRow {
    type Target = PyAny;
    type Output = Bound<'py, PyAny>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let columns = Arc::new(Columns::new(self.0.columns().clone()));
        Ok(row(py, &self.0, &columns, 0)?.map_or_else(|| py.None().into_bound(py), Bound::into_any))
    }
}

/// An iterator over rows.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct RowsIterator {
    rows: Arc<quorumlite::Rows>,
    columns: Arc<Columns>,
    next: std::sync::atomic::AtomicUsize,
}

#[pymethods]
impl RowsIterator {
    fn __iter__(slf: PyRef<'_, Self>) -> PyRef<'_, Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, Row>>> {
        let i = self.next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        row(py, &self.rows, &self.columns, i)
    }

    fn __length_hint__(&self) -> usize {
        let next = self.next.load(std::sync::atomic::Ordering::Relaxed);
        self.rows.len().saturating_sub(next)
    }
}

/// One row: index it by position or by the name of a column, unpack it, compare it to a tuple.
#[pyclass(frozen, module = "quorumlite")]
pub(crate) struct Row {
    values: Py<PyTuple>,
    columns: Arc<Columns>,
}

#[pymethods]
impl Row {
    /// The names of the columns, in order. With it, `dict(row)` works.
    fn keys(&self, py: Python<'_>) -> PyResult<Py<PyTuple>> {
        self.columns.tuple(py)
    }

    /// The row as an instance of `row_type`.
    #[pyo3(signature = (row_type, /))]
    fn as_type<'py>(&self, row_type: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let py = row_type.py();
        let values = self.values.bind(py);
        Plan::new(row_type, self.columns.tuple(py)?)?.build(|i| values.get_item(i))
    }

    /// Returns a column as an attribute, unless a method has its name. pydantic and FastAPI read
    /// rows this way.
    fn __getattr__<'py>(&self, py: Python<'py>, name: &str) -> PyResult<Bound<'py, PyAny>> {
        match self.columns.position(name) {
            Some(i) => self.values.bind(py).get_item(i),
            None => Err(PyAttributeError::new_err(format!(
                "'quorumlite.Row' object has no attribute '{name}'"
            ))),
        }
    }

    /// As a named tuple has them: pandas.DataFrame(rows) takes the names of its columns from there.
    #[getter]
    fn _fields(&self, py: Python<'_>) -> PyResult<Py<PyTuple>> {
        self.columns.tuple(py)
    }

    fn __len__(&self, py: Python<'_>) -> usize {
        self.values.bind(py).len()
    }

    fn __getitem__<'py>(
        &self,
        py: Python<'py>,
        index: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let values = self.values.bind(py);
        if let Some(i) = plain_position(index, self.columns.names.len()) {
            return values.get_item(i);
        }
        if index.is_instance_of::<PyString>() {
            let name = index.cast::<PyString>()?.to_string_lossy();
            return match self.columns.position(&name) {
                Some(i) => values.get_item(i),
                None => Err(PyKeyError::new_err(format!(
                    "no column '{name}'; the columns are: {}",
                    self.columns.names.join(", ")
                ))),
            };
        }
        if index.is_instance_of::<PySlice>() {
            return values.as_any().get_item(index);
        }
        let Ok(at) = position(index, values.len()) else {
            return Err(PyTypeError::new_err(format!(
                "a row is indexed by int, str or slice, not {}",
                index.get_type().name()?
            )));
        };
        match at {
            Some(i) => values.get_item(i),
            None => Err(PyIndexError::new_err(format!(
                "column {} does not exist; the row has {} column(s)",
                index.repr()?.to_string_lossy(),
                values.len()
            ))),
        }
    }

    fn __iter__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        Ok(self.values.bind(py).as_any().try_iter()?.into_any())
    }

    fn __reversed__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let list = self.values.bind(py).to_list();
        list.reverse()?;
        Ok(list.try_iter()?.into_any())
    }

    fn __contains__(&self, py: Python<'_>, value: &Bound<'_, PyAny>) -> PyResult<bool> {
        let _call = comparing(py)?;
        self.values.bind(py).contains(value)
    }

    /// The position of the first value that equals `value`.
    #[pyo3(signature = (value, /))]
    fn index(&self, py: Python<'_>, value: &Bound<'_, PyAny>) -> PyResult<usize> {
        let _call = comparing(py)?;
        self.values.bind(py).index(value)
    }

    /// How many values equal `value`.
    #[pyo3(signature = (value, /))]
    fn count<'py>(
        &self,
        py: Python<'py>,
        value: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let _call = comparing(py)?;
        self.values.bind(py).call_method1("count", (value,))
    }

    fn __hash__(&self, py: Python<'_>) -> PyResult<isize> {
        self.values.bind(py).hash()
    }

    // By values alone, so that equality stays transitive with tuples.
    fn __richcmp__<'py>(
        &self,
        py: Python<'py>,
        other: &Bound<'py, PyAny>,
        op: CompareOp,
    ) -> PyResult<Py<PyAny>> {
        let other = if let Ok(row) = other.cast::<Row>() {
            row.get().values.bind(py).clone()
        } else if let Ok(tuple) = other.cast::<PyTuple>() {
            tuple.clone()
        } else {
            return Ok(py.NotImplemented());
        };
        let _call = comparing(py)?;
        Ok(self.values.bind(py).rich_compare(other, op)?.unbind())
    }

    fn __copy__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __deepcopy__(slf: Py<Self>, _memo: &Bound<'_, PyAny>) -> Py<Self> {
        slf
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        reduced(py, "_row", (self.keys(py)?, self.values.clone_ref(py)))
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let mut parts = Vec::with_capacity(self.columns.names.len());
        for (name, v) in self.columns.names.iter().zip(self.values.bind(py).iter()) {
            parts.push(format!("{name}={}", v.repr()?.to_string_lossy()));
        }
        Ok(format!("Row({})", parts.join(", ")))
    }
}

/// The result of a write.
#[pyclass(frozen, module = "quorumlite")]
pub(crate) struct Result {
    rows_affected: u64,
    last_insert_rowid: i64,
    index: u64,
    outbox_id: Option<u64>,
    rows: Arc<quorumlite::Rows>,
}

impl Result {
    /// Takes the core's result over.
    pub(crate) fn new(r: ExecuteResult) -> Self {
        Result {
            rows_affected: r.rows_affected,
            last_insert_rowid: r.last_insert_rowid,
            index: r.index,
            outbox_id: r.outbox_id,
            rows: Arc::new(r.rows),
        }
    }
}

#[pymethods]
impl Result {
    /// The number of rows that the statement itself inserted, updated or deleted.
    #[getter]
    fn rows_affected(&self) -> u64 {
        self.rows_affected
    }

    /// The rowid of the last row that the statement inserted, or 0.
    #[getter]
    fn last_insert_rowid(&self) -> i64 {
        self.last_insert_rowid
    }

    /// The log index at which the write was applied.
    #[getter]
    fn index(&self) -> u64 {
        self.index
    }

    /// Whether the cluster has applied the write. It has not yet if the option ``offline_writes``
    /// has put it into the outbox, and the other fields are then those of this device.
    #[getter]
    fn confirmed(&self) -> bool {
        self.outbox_id.is_none()
    }

    /// The ID of an unconfirmed write in the outbox.
    #[getter]
    fn outbox_id(&self) -> Option<u64> {
        self.outbox_id
    }

    /// The rows of a RETURNING clause.
    #[getter]
    fn rows(&self) -> Rows {
        Rows::shared(self.rows.clone())
    }

    fn __copy__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __deepcopy__(slf: Py<Self>, _memo: &Bound<'_, PyAny>) -> Py<Self> {
        slf
    }

    fn __reduce__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyTuple>> {
        let numbers = (self.rows_affected, self.last_insert_rowid, self.index);
        reduced(py, "_result", (numbers.0, numbers.1, numbers.2, self.rows(), self.outbox_id))
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let pending = self.outbox_id.map(|id| format!(", outbox_id={id}")).unwrap_or_default();
        Ok(format!(
            "Result(rows_affected={}, last_insert_rowid={}, index={}, rows={}{pending})",
            self.rows_affected,
            self.last_insert_rowid,
            self.index,
            self.rows().__repr__(py)?
        ))
    }
}

/// The `__reduce__` value of a result: its constructor and arguments.
fn reduced<'py>(
    py: Python<'py>,
    make: &str,
    arguments: impl IntoPyObject<'py, Target = PyTuple>,
) -> PyResult<Bound<'py, PyTuple>> {
    let make = py.import("quorumlite._quorumlite")?.getattr(make)?;
    (make, arguments).into_pyobject(py)
}

fn wrong_width() -> PyErr {
    PyValueError::new_err("a row must have one value per column")
}

/// Unpickles a row.
#[pyfunction(name = "_row")]
#[pyo3(signature = (columns, values, /))]
pub(crate) fn make_row(columns: Vec<String>, values: Bound<'_, PyTuple>) -> PyResult<Row> {
    if columns.len() != values.len() {
        return Err(wrong_width());
    }
    Ok(Row { values: values.unbind(), columns: Arc::new(Columns::new(columns.into())) })
}

/// Unpickles rows.
#[pyfunction(name = "_rows")]
#[pyo3(signature = (columns, rows, /))]
pub(crate) fn make_rows(columns: Vec<String>, rows: Vec<Bound<'_, PyTuple>>) -> PyResult<Rows> {
    let values = rows.iter().map(convert::values).collect::<PyResult<Vec<_>>>()?;
    if values.iter().any(|row| row.len() != columns.len()) {
        return Err(wrong_width());
    }
    Ok(Rows::new(quorumlite::Rows::new(columns, values)))
}

/// Unpickles the result of a write.
#[pyfunction(name = "_result")]
#[pyo3(signature = (rows_affected, last_insert_rowid, index, rows, outbox_id=None, /))]
pub(crate) fn make_result(
    rows_affected: u64,
    last_insert_rowid: i64,
    index: u64,
    rows: &Bound<'_, Rows>,
    outbox_id: Option<u64>,
) -> Result {
    Result { rows_affected, last_insert_rowid, index, outbox_id, rows: rows.get().rows.clone() }
}
