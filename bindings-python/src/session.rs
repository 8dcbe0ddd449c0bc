//! [`NativeSession`]: the core's sessions, behind the same checks as a node.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};
use quorumlite::driver::{self, CallbackRelay};
use quorumlite::{RowStream, Session, Statement, StatementInfo, TransactionResult};

use crate::bulk::{self, Batch};
use crate::convert;
use crate::errors::{Failure, to_py};
use crate::lock::lock;
use crate::operation::{BLOCKING_LIMIT, Inline, Operation};
use crate::outcome::Success;
use crate::process::{Call, detached};
use crate::relay::Relay;
use crate::signals;
use crate::stream::NativeStream;
use crate::transaction::{self, ProcessLocal, statement_result, statement_results};
use crate::tuples::Tuples;

type Any<'a, 'py> = &'a Bound<'py, PyAny>;

/// How long a statement in a transaction keeps the GIL while it waits for another process.
const GIL_LIMIT: Duration = Duration::from_micros(300);

/// The native side of a session. When dropped, it rolls back.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeSession {
    own: ProcessLocal<Session>,
    /// The key of its node.
    node: u64,
    /// How often reads on calling threads were interrupted.
    interrupts: Arc<AtomicU64>,
    has_callbacks: AtomicBool,
    has_hooks: AtomicBool,
}

impl NativeSession {
    /// A session of this process, on the node `node`.
    pub(crate) fn new(session: Session, node: u64) -> Self {
        NativeSession {
            own: ProcessLocal::new(session),
            node,
            interrupts: Arc::default(),
            has_callbacks: AtomicBool::new(false),
            has_hooks: AtomicBool::new(false),
        }
    }

    /// Starts a statement for a blocking caller.
    fn start_blocking(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
        streaming: bool,
    ) -> PyResult<Operation> {
        let (call, session) = self.own.begin(py)?;
        let statement = convert::statement(sql, params)?;
        if !streaming
            && !session.in_transaction()
            && let Some(result) = self.try_query_blocking(py, &call, &session, &statement)?
        {
            return Ok(Operation::ended(call.process(), Ok(statement_result(result))));
        }
        let (sql, params) = (statement.sql, statement.params);
        let in_transaction = session.in_transaction();
        let inline = if self.has_callbacks.load(Ordering::Relaxed) {
            // The caller must be free to answer them, but a commit rarely calls a function.
            match sql == "COMMIT" && !self.has_hooks.load(Ordering::Relaxed) {
                true => Inline::Wait,
                false => Inline::Poll,
            }
        } else if in_transaction && sql != "COMMIT" {
            Inline::PollWithGilThenBlock(GIL_LIMIT)
        } else if !in_transaction && sql.starts_with("BEGIN") {
            // It may wait for the write lock, whose holder may need the GIL.
            Inline::PollWithGilThenBlock(Duration::ZERO)
        } else {
            Inline::Block
        };
        Operation::start_with(py, &call, inline, async move {
            if !streaming {
                return session.execute(sql, params).await.map(statement_result);
            }
            let executed = session.execute_streaming(sql, params).await;
            executed.map(|(result, rest)| Success::custom(move |py| cursor(py, result, rest)))
        })
    }

    fn try_query_blocking(
        &self,
        py: Python<'_>,
        call: &Call,
        session: &Session,
        statement: &Statement,
    ) -> PyResult<Option<TransactionResult>> {
        let process = self.own.process();
        let raised = Arc::new(Mutex::new(None));
        let interrupts = self.interrupts.clone();
        let began = interrupts.load(Ordering::Acquire);
        let should_continue = move || interrupts.load(Ordering::Acquire) == began;
        let cancel = signals::cancel_on_signal(process, self.node, raised.clone(), should_continue);
        let now = detached(py, call, || session.try_query_blocking(statement, cancel));
        if let Some(raised) = lock(&raised).take() {
            return Err(raised);
        }
        now
    }
}

#[pymethods]
impl NativeSession {
    fn execute(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
    ) -> PyResult<Operation> {
        let (_call, session) = self.own.begin(py)?;
        let statement = convert::statement(sql, params)?;
        self.own.run(py, async move {
            session.execute(statement.sql, statement.params).await.map(statement_result)
        })
    }

    /// Like `execute`, but runs on the calling thread where possible, and may block it.
    fn execute_inline(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
    ) -> PyResult<Operation> {
        self.start_blocking(py, sql, params, false)
    }

    /// Like `execute_inline`, for results of any size. The outcome is the counters, the first rows
    /// (None without columns) and the stream of the other rows (None if there are none).
    fn execute_streaming(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
    ) -> PyResult<Operation> {
        self.start_blocking(py, sql, params, true)
    }

    /// The fast path for a brief read outside a transaction. Its parameters must be plain and
    /// positional, or `adapted` already. On None, use `execute_streaming`.
    #[pyo3(signature = (sql, params, adapted = false))]
    fn read_plain(
        &self,
        py: Python<'_>,
        sql: &str,
        params: Any<'_, '_>,
        adapted: bool,
    ) -> PyResult<Option<Tuples>> {
        let (call, session) = self.own.begin(py)?;
        if session.in_transaction() {
            return Ok(None);
        }
        let values = match adapted {
            true => convert::params(params, None).ok(),
            false => convert::plain_values(params).map(Into::into),
        };
        let Some(values) = values else { return Ok(None) };
        let statement = Statement::new(sql, values);
        let result = detached(py, &call, || {
            driver::blocking(BLOCKING_LIMIT, || session.try_query_inline(&statement))
        })?;
        Ok(result.map(|mut result| Tuples::new(result.take_rows())))
    }

    /// Replaces all callbacks, and returns the relay that delivers their calls.
    fn set_callbacks(
        &self,
        py: Python<'_>,
        definitions: Vec<(String, String, i64)>,
    ) -> PyResult<Relay> {
        let (_call, session) = self.own.begin(py)?;
        let has_callbacks = !definitions.is_empty();
        let (relay, callbacks) = CallbackRelay::new(definitions).map_err(|e| to_py(py, e))?;
        self.has_hooks.store(callbacks.has_hooks(), Ordering::Relaxed);
        session.set_callbacks(callbacks);
        self.has_callbacks.store(has_callbacks, Ordering::Relaxed);
        Ok(Relay(ProcessLocal::new(relay)))
    }

    fn load_extension(
        &self,
        py: Python<'_>,
        path: &str,
        entry_point: Option<&str>,
    ) -> PyResult<()> {
        let (_call, session) = self.own.begin(py)?;
        session.load_extension(path, entry_point).map_err(|e| to_py(py, e))
    }

    /// Interrupts `execute_inline` reads on other threads.
    fn interrupt(&self) {
        self.interrupts.fetch_add(1, Ordering::AcqRel);
    }

    fn execute_batch(&self, py: Python<'_>, statements: Any<'_, '_>) -> PyResult<Operation> {
        let (_call, session) = self.own.begin(py)?;
        let statements = convert::statements(statements)?;
        self.own
            .run(py, async move { session.execute_batch(statements).await.map(statement_results) })
    }

    /// Runs `sql` with each of `rows`, as one write.
    fn execute_many(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        rows: &Bound<'_, PyList>,
    ) -> PyResult<Operation> {
        let (call, session) = self.own.begin(py)?;
        let batch = bulk::batch(sql, rows)?;
        let has_callbacks = self.has_callbacks.load(Ordering::Relaxed);
        let inline = if has_callbacks { Inline::Poll } else { Inline::Block };
        Operation::start_with(py, &call, inline, async move {
            let results = match batch {
                Batch::Repeated(sql, rows) => {
                    session.execute_many(sql, rows).await.map(|r| vec![r])
                }
                Batch::Mixed(statements) => session.execute_batch(statements).await,
            };
            results.map(statement_results)
        })
    }

    fn describe(&self, py: Python<'_>, sql: Any<'_, '_>) -> PyResult<Operation> {
        let (_call, session) = self.own.begin(py)?;
        let sql = convert::statement(sql, py.None().bind(py))?.sql;
        self.own.run(py, async move {
            session.describe(sql).await.map(|info| Success::custom(move |py| described(py, info)))
        })
    }

    fn close(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, session) = self.own.begin(py)?;
        let is_idle = !session.in_transaction() && !session.has_temporary();
        let work = async move {
            session.close().await;
            Ok::<_, quorumlite::Error>(Success::Done)
        };
        let started = if is_idle {
            Operation::start_unless_ready(self.own.process(), work)
        } else {
            Operation::start(self.own.process(), async move { work.await.map_err(Failure::from) })
        };
        started.map_err(|f| f.into_py(py))
    }

    #[getter]
    fn has_temporary(&self, py: Python<'_>) -> PyResult<bool> {
        self.own.begin(py).map(|(_call, session)| session.has_temporary())
    }

    #[getter]
    fn in_transaction(&self, py: Python<'_>) -> PyResult<bool> {
        self.own.begin(py).map(|(_call, session)| session.in_transaction())
    }

    #[getter]
    fn last_insert_rowid(&self, py: Python<'_>) -> PyResult<i64> {
        self.own.begin(py).map(|(_call, session)| session.last_insert_rowid())
    }

    #[getter]
    fn changes(&self, py: Python<'_>) -> PyResult<u64> {
        self.own.begin(py).map(|(_call, session)| session.changes())
    }

    #[getter]
    fn total_changes(&self, py: Python<'_>) -> PyResult<u64> {
        self.own.begin(py).map(|(_call, session)| session.total_changes())
    }

    #[getter]
    fn index(&self, py: Python<'_>) -> PyResult<u64> {
        self.own.begin(py).map(|(_call, session)| session.index())
    }

    /// Whether the caller is a child of the process that opened it.
    #[getter]
    fn forked(&self) -> bool {
        self.own.process().forked()
    }
}

/// The fields of `quorumlite.StatementInfo`.
fn described(py: Python<'_>, info: StatementInfo) -> PyResult<Py<PyAny>> {
    let columns =
        info.columns.into_iter().map(|c| (c.name, c.declared_type, c.origin, c.table, c.database));
    let columns = PyTuple::new(py, columns.collect::<Vec<_>>())?;
    let parameters = PyTuple::new(py, info.parameters)?;
    let fields = (parameters, columns, info.read_only, info.tail).into_pyobject(py)?;
    Ok(fields.into_any().unbind())
}

/// Converts the outcome of [`NativeSession::execute_streaming`].
fn cursor(
    py: Python<'_>,
    mut result: TransactionResult,
    rest: Option<RowStream>,
) -> PyResult<Py<PyAny>> {
    let has_columns = !result.rows().columns().is_empty();
    let rows = has_columns.then(|| Tuples::new(result.take_rows()));
    let fields = (transaction::TransactionResult(result), rows, rest.map(NativeStream::new));
    Ok(fields.into_pyobject(py)?.into_any().unbind())
}
