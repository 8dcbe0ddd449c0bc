//! [`NativeNode`]: the core's `Node` behind checks for `fork()`, exit and `close()`. Each verb
//! converts its arguments and starts an [`Operation`]. The SQL calls are in `sql.rs`.

use std::sync::Arc;

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorumlite::driver::SharedNode;
use quorumlite::host::absolute;
use quorumlite::{Cancel, Database, LoadOptions, Node, VoterPolicy};
use quorumlite_ffi::SqlHandle;

use crate::answer::Call;
use crate::backup::{NativeBackup, NativeUpload, summary};
use crate::convert::{self, Any};
use crate::errors::{Failure, to_py};
use crate::generated::{self, write_options};
use crate::handle::{Handle, database};
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::process::{CallGuard, Process, detached};
use crate::queue;
use crate::session::NativeSession;
use crate::signals::{self, Subject};
use crate::stream::NativeEvents;
use crate::transaction::{NativeAttempts, NativeTransaction};

/// The options of a call, by the names of the core's fields.
type Options<'a, 'py> = &'a Bound<'py, PyDict>;

/// Starts to open a node. A `shared` one lingers after its last connection has closed.
#[cfg_attr(false, returns = "NativeNode")]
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
    pub(crate) handle: Handle,
}

impl NativeNode {
    /// Begins a call.
    pub(crate) fn begin(&self, py: Python<'_>) -> PyResult<(CallGuard, Node)> {
        let begun = CallGuard::begin(self.handle.process);
        begun.and_then(|call| Ok((call, self.handle.node()?))).map_err(|f| f.into_py(py))
    }

    /// Begins an SQL call.
    pub(crate) fn call<'py>(
        &self,
        py: Python<'py>,
        blocking: bool,
    ) -> PyResult<(Call<'py>, Arc<SqlHandle>)> {
        let subject = Subject { node: Some(self.handle.key), connection: None };
        let call = Call::begin(py, self.handle.process, subject, blocking)?;
        Ok((call, self.handle.sql().map_err(|f| f.into_py(py))?))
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
        let Some(enclosing) = enclosing.core() else { return Ok(()) };
        node.check_write_within(enclosing).map_err(|e| to_py(py, e))
    }

    #[cfg_attr(false, returns = "NativeQueuedWrite")]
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

    fn session(&self, py: Python<'_>, options: Options<'_, '_>) -> PyResult<NativeSession> {
        let (_call, node) = self.begin(py)?;
        let options = generated::session_options(options)?;
        let session = node.session(options).map_err(|e| to_py(py, e))?;
        Ok(NativeSession::new(session, self.handle.key))
    }

    #[cfg_attr(false, returns = "dict[str, Any]")]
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

    #[cfg_attr(false, returns = "dict[str, Any]")]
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

    #[cfg_attr(false, returns = "dict[str, Any]")]
    fn load(&self, py: Python<'_>, path: Any<'_, '_>, key: Any<'_, '_>) -> PyResult<Operation> {
        let (call, node) = self.begin(py)?;
        let path = absolute(convert::path("path", path)?);
        let key = convert::optional_text("key", key)?;
        let cancel = Cancel::new();
        let options = LoadOptions { cancel: Some(cancel.clone()), key, ..LoadOptions::default() };
        let work = async move { node.load(path, options).await.map(summary) };
        Ok(Operation::start_detached(py, &call, work)?.ending_with(move || cancel.cancel()))
    }

    /// Begins a transaction that is never retried.
    fn transaction(&self, py: Python<'_>, options: Options<'_, '_>) -> PyResult<NativeTransaction> {
        let (_call, own) = self.call(py, true)?;
        if options.contains(intern!(py, "retries"))? {
            return Err(crate::options::unknown("retries"));
        }
        let options = generated::transaction_options(options)?;
        let read_only = options.read_only;
        let begun = database(&own).begin(options).map_err(|e| to_py(py, e))?;
        Ok(NativeTransaction::of_node(begun, Some(self.handle.key), read_only))
    }

    /// Creates the retry state of a transaction.
    fn attempts(&self, py: Python<'_>, options: Options<'_, '_>) -> PyResult<NativeAttempts> {
        let (_call, node) = self.begin(py)?;
        let options = generated::transaction_options(options)?;
        let read_only = options.read_only;
        let own = ProcessLocal::new(node.attempts(options));
        Ok(NativeAttempts { own, node: self.handle.key, read_only })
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
                if signals::has_paused_node(self.handle.key) {
                    return Ok(Operation::ended(process, Ok(Success::Done)));
                }
                Ok(operation)
            }
            _ => Ok(Operation::ended(process, Ok(Success::Done))),
        }
    }
}
