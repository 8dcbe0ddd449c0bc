//! The core's durable outbox, behind the same checks as a node.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyTuple};
use quorumlite::{OutboxRow, OutboxWrite, Params, Statement, Value};

use crate::convert::{self, Any};
use crate::errors::to_py;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::rows::{tuple_of, value_to_py};

/// Returns the write's ID.
#[cfg_attr(false, returns = "int")]
#[pyfunction]
pub(crate) fn outbox_add(
    py: Python<'_>,
    node: &NativeNode,
    statements: Any<'_, '_>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let statements = convert::statements(statements)?;
    let work = async move { node.outbox().add_batch(statements).await.map(Success::new) };
    Operation::start_inline(py, &call, work)
}

/// Returns the fields of each `quorumlite.OutboxWrite`.
#[cfg_attr(false, returns = "list[tuple[Any, ...]]")]
#[pyfunction]
pub(crate) fn outbox_list(
    py: Python<'_>,
    node: &NativeNode,
    rejected: bool,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    Operation::start_inline(py, &call, async move {
        let outbox = node.outbox();
        let writes = if rejected { outbox.rejected().await? } else { outbox.pending().await? };
        Ok(Success::custom(move |py| {
            let writes = writes.into_iter().map(|write| write_fields(py, write));
            writes.collect::<PyResult<Vec<_>>>()?.into_py_any(py)
        }))
    })
}

#[pyfunction]
pub(crate) fn outbox_dismiss(
    py: Python<'_>,
    node: &NativeNode,
    write_id: u64,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let work = async move { node.outbox().dismiss(write_id).await.map(|()| Success::Done) };
    Operation::start_inline(py, &call, work)
}

/// Returns the new write's ID.
#[cfg_attr(false, returns = "int")]
#[pyfunction]
pub(crate) fn outbox_apply_again(
    py: Python<'_>,
    node: &NativeNode,
    write_id: u64,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let work = async move { node.outbox().apply_again(write_id).await.map(Success::new) };
    Operation::start_inline(py, &call, work)
}

#[pyfunction]
pub(crate) fn outbox_flush(
    py: Python<'_>,
    node: &NativeNode,
    timeout: Any<'_, '_>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let timeout = convert::seconds("timeout", timeout)?;
    let work = async move { node.outbox().flush(timeout).await.map(|()| Success::Done) };
    Operation::start_inline(py, &call, work)
}

fn write_fields(py: Python<'_>, write: OutboxWrite) -> PyResult<Py<PyAny>> {
    let pair = |Statement { sql, params, .. }| {
        let params = match params {
            Params::Positional(values) => tuple_of(py, &values)?.into_any(),
            Params::Named(values) => {
                let items = values.iter().map(|(name, value)| (name, value_to_py(py, value)));
                items.into_py_dict(py)?.into_any()
            }
        };
        Ok((sql, params))
    };
    let statements = write.statements.into_iter().map(pair).collect::<PyResult<Vec<_>>>()?;
    let error = write.error.map(|error| to_py(py, error).into_value(py));
    let statements = PyTuple::new(py, statements)?;
    let rows = write.rows.iter().map(|row| row_fields(py, row)).collect::<PyResult<Vec<_>>>()?;
    (write.id, write.database, statements, error, write.added_at_ms, write.rejected_at_ms, rows)
        .into_py_any(py)
}

fn row_fields(py: Python<'_>, row: &OutboxRow) -> PyResult<Py<PyAny>> {
    let by_column = |values: &[Value]| {
        let values = values.iter().map(|value| value_to_py(py, value));
        row.columns.iter().zip(values).into_py_dict(py)
    };
    let [seen, wanted, found] = [&row.seen, &row.wanted, &row.found]
        .map(|values| values.as_deref().map(by_column).transpose());
    (&row.table, PyTuple::new(py, &row.key)?, seen?, wanted?, found?).into_py_any(py)
}
