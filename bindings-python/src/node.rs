//! [`NativeNode`]: the core's `Node` behind checks for `fork()`, exit and `close()`. Each verb
//! converts its arguments and starts an [`Operation`].

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorumlite::driver::SharedNode;
use quorumlite::host::absolute;
use quorumlite::{Cancel, Database, LoadOptions, Node, ReadOptions, VoterPolicy};

use crate::backup::{NativeBackup, NativeUpload, summary};
use crate::convert::{self, Any};
use crate::errors::{Failure, to_py};
use crate::generated::{self, read_options, write_options};
use crate::handle::Handle;
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::process::{CallGuard, Process, detached};
use crate::queue;
use crate::rows::{self, Rows};
use crate::session::NativeSession;
use crate::signals;
use crate::stream::{NativeEvents, NativeStream};
use crate::transaction::{NativeAttempts, NativeTransaction};

/// The options of a call, by the names of the core's fields.
type Options<'a, 'py> = &'a Bound<'py, PyDict>;

/// Starts to open a node. A `shared` one lingers after its last connection has closed.
/// Returns `NativeNode`.
#[pyfunction]
#[pyo3(signature = (options, shared = false))]
pub(crate) fn open(py: Python<'_>, options: Any<'_, '_>, shared: bool) -> PyResult<Operation> {
    let process = Process::current();
    let call = CallGuard::begin(process).map_err(|f| f.into_py(py))?;
    crate::logging::start_default(py, &call)?;
    #[cfg(feature = "http")]
    quorumlite_http::install();
    let config = generated::config(options)?;
    let config = quorumlite::driver::apply_url(config).map_err(|e| to_py(py, e))?;
    if shared
        && !process.stopping()
        && let Some(node) = SharedNode::try_get(&config)
    {
        let handle = Handle::shared(process, node);
        return Ok(Operation::ended(process, Ok(Success::new(NativeNode { handle }))));
    }
    config.validate().map_err(|e| to_py(py, e))?;
    // If cancelled, this releases the directory and the port.
    Operation::start_abandonable(process, async move {
        let handle = if shared {
            Handle::shared(process, SharedNode::open(config).await?)
        } else {
            Handle::new(process, Node::open(config).await?)
        };
        Ok(Success::new(NativeNode { handle }))
    })
    .map_err(|f| f.into_py(py))
}

fn script_summary(s: quorumlite::ScriptSummary) -> Success {
    Success::new(generated::ScriptSummary::from(s))
}

/// The native side of a node, or of one of its databases.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeNode {
    handle: Handle,
}

impl NativeNode {
    /// Begins a call.
    pub(crate) fn begin(&self, py: Python<'_>) -> PyResult<(CallGuard, Node)> {
        let begun = CallGuard::begin(self.handle.process);
        begun.and_then(|call| Ok((call, self.handle.node()?))).map_err(|f| f.into_py(py))
    }

    /// Returns a function that wraps a handle on another database of this node.
    pub(crate) fn wrapper(&self) -> impl FnOnce(Database) -> Success + Send + use<> {
        let process = self.handle.process;
        let key = self.handle.key;
        move |database| {
            Success::new(NativeNode { handle: Handle::borrowed(process, key, database.node()) })
        }
    }
}

/// Starts a read, which stops if it is cancelled.
fn start_read<F>(
    py: Python<'_>,
    call: &CallGuard,
    options: ReadOptions,
    work: impl FnOnce(ReadOptions) -> F,
) -> PyResult<Operation>
where
    F: Future<Output = quorumlite::Result<Success>> + Send + 'static,
{
    let cancel = Cancel::new();
    let work = work(ReadOptions { cancel: Some(cancel.clone()), ..options });
    Ok(Operation::start_detached(py, call, work)?.ending_with(move || cancel.cancel()))
}

#[pymethods]
impl NativeNode {
    /// Whether the caller is a child of the process that opened the node.
    #[getter]
    fn forked(&self) -> bool {
        self.handle.process.forked()
    }

    /// Whether the node was closed, or its interpreter is exiting.
    #[getter]
    fn closed(&self) -> bool {
        !self.handle.process.forked() && self.handle.node().ok().is_none_or(|node| node.is_closed())
    }

    #[getter]
    fn is_owner(&self, py: Python<'_>) -> PyResult<bool> {
        self.begin(py).map(|(_call, node)| node.is_owner())
    }

    /// The name of the database.
    #[getter]
    fn name(&self, py: Python<'_>) -> PyResult<String> {
        self.begin(py).map(|(_call, node)| node.name().to_owned())
    }

    /// Fails if a write would wait for `enclosing`, a transaction of the caller.
    fn check_write_within(&self, py: Python<'_>, enclosing: &NativeTransaction) -> PyResult<()> {
        let (_call, node) = self.begin(py)?;
        // A transaction from before a fork belongs to the parent.
        let Ok(enclosing) = enclosing.0.get() else { return Ok(()) };
        node.check_write_within(enclosing).map_err(|e| to_py(py, e))
    }

    /// Returns `Result`.
    fn execute_many(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        rows: Any<'_, '_>,
        options: Options<'_, '_>,
        blocking: bool,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let sql = convert::required_text("sql", sql)?;
        let rows = convert::parameter_rows(rows)?;
        let options = write_options(options)?;
        Operation::start_write(py, &call, blocking, async move {
            node.execute_many_with(sql, rows, options)
                .await
                .map(rows::Result::new)
                .map(Success::new)
        })
    }

    /// Returns `Result`.
    fn execute(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
        options: Options<'_, '_>,
        blocking: bool,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let statement = convert::statement(sql, params)?;
        let options = write_options(options)?;
        Operation::start_write(py, &call, blocking, async move {
            node.execute_with(statement, options).await.map(rows::Result::new).map(Success::new)
        })
    }

    /// Returns `list[Result]`.
    fn execute_batch(
        &self,
        py: Python<'_>,
        statements: Any<'_, '_>,
        options: Options<'_, '_>,
        blocking: bool,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let statements = convert::statements(statements)?;
        let options = write_options(options)?;
        Operation::start_write(py, &call, blocking, async move {
            node.execute_batch_with(statements, options)
                .await
                .map(|all| Success::list(all, rows::Result::new))
        })
    }

    /// Returns `NativeQueuedWrite`.
    fn enqueue(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
        options: Options<'_, '_>,
    ) -> PyResult<Operation> {
        let (_call, node) = self.begin(py)?;
        let statement = convert::statement(sql, params)?;
        let options = write_options(options)?;
        queue::enqueue(self.handle.process, &node, statement, options).map_err(|f| f.into_py(py))
    }

    /// Returns `Rows`.
    fn query(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
        options: Options<'_, '_>,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let statement = convert::statement(sql, params)?;
        let options = read_options(options)?;
        Operation::start_inline(py, &call, async move {
            node.query_with(statement, options).await.map(Rows::new).map(Success::new)
        })
    }

    /// A blocking `query`. It runs on the calling thread if it needs no waiting. Returns `Rows`.
    fn query_wait(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
        options: Options<'_, '_>,
    ) -> PyResult<Py<PyAny>> {
        let (call, node) = self.begin(py)?;
        let statement = convert::statement(sql, params)?;
        let options = read_options(options)?;
        let read = |cancel| {
            let options = ReadOptions { cancel: Some(cancel), ..options.clone() };
            node.try_query_blocking(&statement, &options)
        };
        match signals::interruptible(py, &call, self.handle.key, read)? {
            Some(rows) => Ok(Py::new(py, Rows::new(rows))?.into_any()),
            None => start_read(py, &call, options, async move |options| {
                node.query_with(statement, options).await.map(Rows::new).map(Success::new)
            })?
            .wait(py),
        }
    }

    /// Returns `NativeStream`.
    fn query_stream(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
        options: Options<'_, '_>,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let statement = convert::statement(sql, params)?;
        let options = read_options(options)?;
        start_read(py, &call, options, async move |options| {
            node.query_stream(statement, options).await.map(NativeStream::new).map(Success::new)
        })
    }

    fn session(&self, py: Python<'_>, options: Options<'_, '_>) -> PyResult<NativeSession> {
        let (_call, node) = self.begin(py)?;
        let options = generated::session_options(options)?;
        let session = node.session(options).map_err(|e| to_py(py, e))?;
        Ok(NativeSession { own: ProcessLocal::new(session), node: self.handle.key })
    }

    /// Returns `dict[str, Any]`.
    fn execute_script(
        &self,
        py: Python<'_>,
        script: Any<'_, '_>,
        options: Options<'_, '_>,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let script = convert::statement(script, py.None().bind(py))?.sql;
        let options = write_options(options)?;
        Operation::start_detached(py, &call, async move {
            node.execute_script(script, options).await.map(script_summary)
        })
    }

    /// Returns `dict[str, Any]`.
    fn execute_script_file(
        &self,
        py: Python<'_>,
        path: Any<'_, '_>,
        options: Options<'_, '_>,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let path = absolute(convert::path("path", path)?);
        let script = std::fs::File::open(&path)?;
        let is_file = script.metadata()?.is_file();
        let options = write_options(options)?;
        Operation::start_detached(py, &call, async move {
            if is_file {
                node.execute_script_file(path, options).await.map(script_summary)
            } else {
                node.execute_script_from(script, options).await.map(script_summary)
            }
        })
    }

    /// Without a path its steps have the bytes.
    fn backup(
        &self,
        py: Python<'_>,
        path: Any<'_, '_>,
        options: Options<'_, '_>,
    ) -> PyResult<NativeBackup> {
        let (_call, node) = self.begin(py)?;
        let path = convert::optional_path("path", path)?.map(absolute);
        let options = generated::backup_options(options)?;
        Ok(NativeBackup(ProcessLocal::new(node.begin_backup(path, options))))
    }

    fn upload(&self, py: Python<'_>) -> PyResult<NativeUpload> {
        let (_call, node) = self.begin(py)?;
        Ok(NativeUpload(ProcessLocal::new(node.begin_load())))
    }

    /// Returns `dict[str, Any]`.
    fn load(&self, py: Python<'_>, path: Any<'_, '_>, key: Any<'_, '_>) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let path = absolute(convert::path("path", path)?);
        let key = convert::optional_text("key", key)?;
        let cancel = Cancel::new();
        let options = LoadOptions { cancel: Some(cancel.clone()), key, ..LoadOptions::default() };
        let work = async move { node.load(path, options).await.map(summary) };
        Ok(Operation::start_detached(py, &call, work)?.ending_with(move || cancel.cancel()))
    }

    /// Creates the retry state of a transaction.
    fn attempts(&self, py: Python<'_>, options: Options<'_, '_>) -> PyResult<NativeAttempts> {
        let (_call, node) = self.begin(py)?;
        let options = generated::transaction_options(options)?;
        Ok(NativeAttempts(ProcessLocal::new(node.attempts(options))))
    }

    fn status<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let (call, node) = self.begin(py)?;
        generated::Status::from(detached(py, &call, || node.status())?).into_pyobject(py)
    }

    fn events(&self, py: Python<'_>) -> PyResult<NativeEvents> {
        let (call, node) = self.begin(py)?;
        detached(py, &call, || node.events()).map(ProcessLocal::new).map(NativeEvents)
    }

    fn metrics_text(&self, py: Python<'_>) -> PyResult<String> {
        let (call, node) = self.begin(py)?;
        detached(py, &call, || node.metrics_text())
    }

    fn keep_voters(
        &self,
        py: Python<'_>,
        voters: Any<'_, '_>,
        replace_after: Any<'_, '_>,
        remove_after: Any<'_, '_>,
        timeout: Any<'_, '_>,
    ) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let mut policy = convert::count("voters", voters)?.map(VoterPolicy::new);
        if let Some(away) = convert::seconds("replace_after", replace_after)? {
            policy = policy.map(|policy| policy.replace_after(away));
        }
        if let Some(away) = convert::seconds("remove_after", remove_after)? {
            policy = policy.map(|policy| policy.remove_after(away));
        }
        let timeout = convert::seconds("timeout", timeout)?;
        Operation::start_detached(py, &call, async move {
            node.keep_voters(policy, timeout).await.map(|()| Success::Done)
        })
    }

    fn close(&self, py: Python<'_>) -> PyResult<Operation> {
        let process = self.handle.process;
        if process.forked() {
            return Err(Failure::Forked.into_py(py));
        }
        match self.handle.closing() {
            // At exit the nodes are being closed already.
            Some(closing) if !process.stopping() => {
                let operation = Operation::start(process, closing).map_err(|f| f.into_py(py))?;
                if signals::handled_in_read_of(self.handle.key) {
                    return Ok(Operation::ended(process, Ok(Success::Done)));
                }
                Ok(operation)
            }
            _ => Ok(Operation::ended(process, Ok(Success::Done))),
        }
    }
}
