//! [`NativeSession`]: the core's sessions, behind the same checks as a node.

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorumlite::{Session, StatementInfo};

use crate::convert::{self, Any};
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::signals;
use crate::transaction::{statement_result, statement_results};

/// The native side of a session. When dropped, it rolls back.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeSession {
    pub(crate) own: ProcessLocal<Session>,
    /// The key of its node.
    pub(crate) node: u64,
}

#[pymethods]
impl NativeSession {
    /// If it is `blocking`, the statement runs on the calling thread where possible.
    /// Returns `TransactionResult`.
    fn execute(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        params: Any<'_, '_>,
        blocking: bool,
    ) -> PyResult<Operation> {
        let (call, session) = self.own.begin(py)?;
        let statement = convert::statement(sql, params)?;
        let read = |cancel| session.try_query_blocking(&statement, cancel);
        if blocking
            && !session.in_transaction()
            && let Some(result) = signals::interruptible(py, &call, self.node, read)?
        {
            return Ok(Operation::ended(call.process(), Ok(statement_result(result))));
        }
        Operation::start_with(py, &call, blocking, async move {
            session.execute(statement.sql, statement.params).await.map(statement_result)
        })
    }

    /// Returns `list[TransactionResult]`.
    fn execute_batch(&self, py: Python<'_>, statements: Any<'_, '_>) -> PyResult<Operation> {
        let (_call, session) = self.own.begin(py)?;
        let statements = convert::statements(statements)?;
        self.own
            .run(py, async move { session.execute_batch(statements).await.map(statement_results) })
    }

    /// Returns `tuple[tuple[str | None, ...], tuple[Any, ...], bool, str]`.
    fn describe(&self, py: Python<'_>, sql: Any<'_, '_>) -> PyResult<Operation> {
        let (_call, session) = self.own.begin(py)?;
        let sql = convert::statement(sql, py.None().bind(py))?.sql;
        self.own.run(py, async move {
            session.describe(sql).await.map(|info| Success::custom(move |py| described(py, info)))
        })
    }

    fn close(&self, py: Python<'_>) -> PyResult<Operation> {
        self.own.finish(py, async |session| {
            session.close().await;
            Ok(Success::Done)
        })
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
        self.own.process.forked()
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
