//! [`NativeSession`]: the core's sessions, behind the same checks as a node.

use pyo3::prelude::*;
use quorumlite::{Session, StatementInfo};
use quorumlite_ffi::SqlHandle;

use crate::answer::{Answer, Done, IfAbandoned};
use crate::connection::Connection;
use crate::convert::{self, Any};

/// The native side of a session, whose SQL calls are in `sql.rs`. When dropped, it rolls back.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeSession(pub(crate) Connection);

/// The fields of `quorumlite.StatementInfo`.
#[derive(IntoPyObject)]
struct Described(Vec<Option<String>>, Vec<Column>, bool, String);

type Column = (String, Option<String>, Option<String>, Option<String>, Option<String>);

impl NativeSession {
    pub(crate) fn new(session: Session, node: u64) -> Self {
        NativeSession(Connection::new(SqlHandle::Session(session), Some(node)))
    }

    fn read<T>(&self, py: Python<'_>, getter: fn(&Session) -> T) -> PyResult<T> {
        self.0.own.begin(py).map(|(_call, own)| getter(session(&own)))
    }
}

fn session(handle: &SqlHandle) -> &Session {
    let SqlHandle::Session(session) = handle else { unreachable!("see `new`") };
    session
}

#[pymethods]
impl NativeSession {
    fn describe(
        &self,
        py: Python<'_>,
        sql: Any<'_, '_>,
        blocking: bool,
    ) -> PyResult<Answer<Described>> {
        let (call, own) = self.0.call(py, blocking)?;
        let sql = convert::statement(sql, py.None().bind(py))?.sql;
        call.run(
            IfAbandoned::Stop,
            || async move { session(&own).describe(sql).await.map(described) },
        )
    }

    fn close(&self, py: Python<'_>, blocking: bool) -> PyResult<Answer<Done>> {
        let (call, own) = self.0.call(py, blocking)?;
        call.end(async move { session(&own).close().await })
    }

    #[getter]
    fn in_transaction(&self, py: Python<'_>) -> PyResult<bool> {
        self.read(py, Session::in_transaction)
    }

    #[getter]
    fn last_insert_rowid(&self, py: Python<'_>) -> PyResult<i64> {
        self.read(py, Session::last_insert_rowid)
    }

    #[getter]
    fn changes(&self, py: Python<'_>) -> PyResult<u64> {
        self.read(py, Session::changes)
    }

    #[getter]
    fn total_changes(&self, py: Python<'_>) -> PyResult<u64> {
        self.read(py, Session::total_changes)
    }

    #[getter]
    fn index(&self, py: Python<'_>) -> PyResult<u64> {
        self.read(py, Session::index)
    }

    /// Whether the caller is a child of the process that opened it.
    #[getter]
    fn forked(&self) -> bool {
        self.0.own.process.forked()
    }
}

fn described(info: StatementInfo) -> Described {
    let columns =
        info.columns.into_iter().map(|c| (c.name, c.declared_type, c.origin, c.table, c.database));
    Described(info.parameters, columns.collect(), info.read_only, info.tail)
}
