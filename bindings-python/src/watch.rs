//! [`NativeWatch`]: the core's live query, behind the same checks as a node.

use pyo3::prelude::*;
use quorumlite::Watch;

use crate::convert::{self, Any};
use crate::inbox::Inbox;
use crate::local::ProcessLocal;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::rows::Rows;

#[cfg_attr(false, returns = "NativeWatch")]
#[pyfunction]
pub(crate) fn open_watch(
    py: Python<'_>,
    node: &NativeNode,
    sql: Any<'_, '_>,
    params: Any<'_, '_>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let statement = convert::statement(sql, params)?;
    Operation::start_inline(py, &call, async move {
        let watch = node.watch(statement.sql, statement.params).await?;
        Ok(Success::new(NativeWatch(ProcessLocal::new(State { watch, inbox: Inbox::new() }))))
    })
}

struct State {
    watch: Watch,
    inbox: Inbox<quorumlite::Rows>,
}

/// The native side of a live query. Dropping it closes it.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeWatch(ProcessLocal<State>);

#[pymethods]
impl NativeWatch {
    /// Returns true once `take` has a result, false at the timeout and after `close`.
    #[cfg_attr(false, returns = "bool")]
    fn ready(&self, py: Python<'_>, timeout: Any<'_, '_>) -> PyResult<Operation> {
        let (call, state) = self.0.begin(py)?;
        let timeout = convert::seconds("timeout", timeout)?;
        Operation::start_inline(py, &call, async move {
            let is_ready = state.inbox.fill(timeout, |left| state.watch.next(left)).await;
            Ok(Success::new(is_ready))
        })
    }

    /// The next result, or None if another caller took it.
    fn take(&self, py: Python<'_>) -> PyResult<Option<Rows>> {
        let (_call, state) = self.0.begin(py)?;
        Ok(state.inbox.take(py, state.watch.is_closed())?.map(Rows::new))
    }

    /// Also true in a forked child.
    #[getter]
    fn closed(&self, py: Python<'_>) -> bool {
        self.0.begin(py).ok().is_none_or(|(_call, state)| state.watch.is_closed())
    }

    /// Does nothing in a forked child.
    fn close(&self, py: Python<'_>) {
        if let Ok((_call, state)) = self.0.begin(py) {
            state.watch.close();
        }
    }
}
