//! [`NativeFeed`] and the calls that manage feeds, behind the same checks as a node.

use std::time::UNIX_EPOCH;

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};
use quorumlite::{Commit, Feed, FeedOptions, Value, Webhook};

use crate::convert::{self, Any};
use crate::errors::to_py;
use crate::inbox::Inbox;
use crate::local::ProcessLocal;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::options;
use crate::outcome::Success;
use crate::rows::tuple_of;

/// `webhook` is a `quorumlite.Webhook` or None.
#[pyfunction]
#[allow(clippy::too_many_arguments)]
pub(crate) fn create_feed(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
    tables: Any<'_, '_>,
    snapshot: Any<'_, '_>,
    max_bytes: Any<'_, '_>,
    webhook: Any<'_, '_>,
    databases: Any<'_, '_>,
    lossy: Any<'_, '_>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let name = convert::required_text("name", name)?;
    let options = FeedOptions {
        tables: tables.extract::<Option<Vec<String>>>()?,
        snapshot: convert::boolean("snapshot", snapshot)?,
        max_bytes: convert::byte_count("max_bytes", max_bytes)?,
        webhook: if webhook.is_none() { None } else { Some(to_webhook(webhook)?) },
        databases: databases.extract::<Option<Vec<String>>>()?,
        lossy: convert::boolean("lossy", lossy)?,
    };
    let work = async move { node.create_feed(&name, options).await.map(|()| Success::Done) };
    Operation::start_inline(py, &call, work)
}

fn to_webhook(webhook: Any<'_, '_>) -> PyResult<Webhook> {
    Ok(Webhook {
        url: convert::required_text("url", &webhook.getattr("url")?)?,
        credential: convert::optional_text("credential", &webhook.getattr("credential")?)?,
        format: options::parsed("format", &webhook.getattr("format")?)?,
    })
}

#[cfg_attr(false, returns = "NativeFeed")]
#[pyfunction]
pub(crate) fn open_feed(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let name = convert::required_text("name", name)?;
    Operation::start_inline(py, &call, async move {
        let feed = node.feed(&name).await?;
        Ok(Success::new(NativeFeed(ProcessLocal::new(State { feed, inbox: Inbox::new() }))))
    })
}

struct State {
    feed: Feed,
    inbox: Inbox<Commit>,
}

/// The native side of a feed's consumer. Dropping it closes it in the background.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeFeed(ProcessLocal<State>);

#[pymethods]
impl NativeFeed {
    /// Returns true once `take` has a commit, false at the timeout and after `close`.
    #[cfg_attr(false, returns = "bool")]
    fn ready(&self, py: Python<'_>, timeout: Any<'_, '_>) -> PyResult<Operation> {
        let (call, state) = self.0.begin(py)?;
        let timeout = convert::seconds("timeout", timeout)?;
        Operation::start_inline(py, &call, async move {
            let is_ready = state.inbox.fill(timeout, |left| state.feed.next(left)).await;
            Ok(Success::new(is_ready))
        })
    }

    /// Returns the next commit, unless another caller took it.
    #[cfg_attr(false, returns = "tuple[Any, ...] | None")]
    fn take(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        let (_call, state) = self.0.begin(py)?;
        let commit = state.inbox.take(py, state.feed.is_closed())?;
        commit.map(|commit| commit_fields(py, &commit)).transpose()
    }

    fn ack(&self, py: Python<'_>, position: u64) -> PyResult<Operation> {
        let (_call, state) = self.0.begin(py)?;
        self.0.run(py, async move { state.feed.ack(position).await.map(|()| Success::Done) })
    }

    fn ack_statement(&self, py: Python<'_>, position: u64) -> PyResult<String> {
        let (_call, state) = self.0.begin(py)?;
        Ok(state.feed.ack_statement(position).map_err(|e| to_py(py, e))?.sql)
    }

    /// Also true in a forked child.
    #[getter]
    fn closed(&self, py: Python<'_>) -> bool {
        self.0.begin(py).ok().is_none_or(|(_call, state)| state.feed.is_closed())
    }

    /// Whether the caller is a child of the process that opened it.
    #[getter]
    fn forked(&self) -> bool {
        self.0.process.forked()
    }

    fn close(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, state) = self.0.begin(py)?;
        let released = state.feed.close();
        self.0.run(py, async move {
            released.await;
            Ok(Success::Done)
        })
    }
}

/// The argument of `quorumlite._changes.make_commit`.
fn commit_fields(py: Python<'_>, commit: &Commit) -> PyResult<Py<PyAny>> {
    let row = |values: Option<&[Value]>| values.map(|values| tuple_of(py, values)).transpose();
    let changes = PyList::empty(py);
    for run in commit.changes.chunk_by(|a, b| a.columns == b.columns) {
        let columns = PyTuple::new(py, run[0].columns.iter())?;
        for change in run {
            changes.append((
                columns.clone(),
                change.op.as_str(),
                &*change.table,
                row(change.before.as_deref())?,
                row(change.after.as_deref())?,
                change.old_rowid,
                change.new_rowid,
                change.key_changed,
                change.sql.as_deref(),
            ))?;
        }
    }
    let seconds = commit.time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let Commit { position, index, last, snapshot, database, writer, .. } = commit;
    (position, index, seconds, last, snapshot, changes, database, writer).into_py_any(py)
}
