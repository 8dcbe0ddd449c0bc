//! [`NativeTransaction`], [`NativeAttempts`] and [`TransactionResult`]: the core's transactions, behind the same
//! checks as a node.

use std::sync::Arc;

use pyo3::prelude::*;
use quorumlite::{Attempts, Transaction};
use quorumlite_ffi::SqlHandle;

use crate::answer::{Answer, Done, IfAbandoned};
use crate::connection::Connection;
use crate::errors::to_py;
use crate::local::ProcessLocal;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::rows::Rows;

/// The native side of a transaction, whose SQL calls are in `sql.rs`. When dropped, it is rolled back.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeTransaction {
    pub(crate) connection: Connection,
    #[pyo3(get)]
    read_only: bool,
}

impl NativeTransaction {
    /// A transaction of this process that may write.
    pub(crate) fn new(transaction: Transaction) -> Self {
        Self::of_node(transaction, None, false)
    }

    pub(crate) fn of_node(transaction: Transaction, node: Option<u64>, read_only: bool) -> Self {
        let connection = Connection::new(SqlHandle::Transaction(transaction), node);
        NativeTransaction { connection, read_only }
    }

    /// `None` in a child of the process that began it.
    pub(crate) fn core(&self) -> Option<&Transaction> {
        self.connection.own.get().ok().map(transaction)
    }
}

fn transaction(handle: &SqlHandle) -> &Transaction {
    let SqlHandle::Transaction(transaction) = handle else { unreachable!("see `of_node`") };
    transaction
}

#[pymethods]
impl NativeTransaction {
    /// The name of its database.
    #[getter]
    fn database(&self, py: Python<'_>) -> PyResult<String> {
        self.connection.own.begin(py).map(|(_call, own)| transaction(&own).database().to_owned())
    }

    /// The result is the number for `end_savepoint`.
    fn begin_savepoint(&self, py: Python<'_>, blocking: bool) -> PyResult<Answer<u64>> {
        let (call, own) = self.connection.call(py, blocking)?;
        call.run(IfAbandoned::Stop, || async move { transaction(&own).begin_savepoint().await })
    }

    fn end_savepoint(
        &self,
        py: Python<'_>,
        number: u64,
        keep: bool,
        blocking: bool,
    ) -> PyResult<Answer<Done>> {
        let (call, own) = self.connection.call(py, blocking)?;
        call.run(IfAbandoned::Stop, || async move {
            transaction(&own).end_savepoint(number, keep).await.map(|()| Done)
        })
    }

    fn commit(&self, py: Python<'_>, blocking: bool) -> PyResult<Answer<u64>> {
        let (call, own) = self.connection.call(py, blocking)?;
        if !self.read_only {
            call.check_descriptors()?;
        }
        call.run(IfAbandoned::Continue, || async move { transaction(&own).commit().await })
    }

    fn rollback(&self, py: Python<'_>, blocking: bool) -> PyResult<Answer<Done>> {
        let (call, own) = self.connection.call(py, blocking)?;
        call.end(async move { transaction(&own).rollback().await })
    }

    /// Whether the caller is a child of the process that began it.
    #[getter]
    fn forked(&self) -> bool {
        self.connection.own.process.forked()
    }
}

/// Tracks the retries of a transaction.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeAttempts {
    pub(crate) own: ProcessLocal<Attempts>,
    /// The key of its node.
    pub(crate) node: u64,
    pub(crate) read_only: bool,
}

#[pymethods]
impl NativeAttempts {
    fn begin(&self, py: Python<'_>) -> PyResult<NativeTransaction> {
        let (_call, attempts) = self.own.begin(py)?;
        let begun = attempts.begin().map_err(|e| to_py(py, e))?;
        Ok(NativeTransaction::of_node(begun, Some(self.node), self.read_only))
    }

    /// Returns whether to run it again after that transaction.
    #[cfg_attr(false, returns = "bool")]
    fn prepare_retry(
        &self,
        py: Python<'_>,
        ended: &Bound<'_, NativeTransaction>,
    ) -> PyResult<Operation> {
        let (_call, ended) = ended.get().connection.own.begin(py)?;
        self.own.finish(py, async move |attempts| {
            Ok(Success::new(attempts.prepare_retry(transaction(&ended)).await))
        })
    }
}

/// The result of a statement in a transaction or session. In an optimistic transaction, reading a
/// counter before the commit can cause a conflict.
#[pyclass(frozen, module = "quorumlite")]
pub(crate) struct TransactionResult {
    counters: quorumlite::TransactionResult,
    /// `None` without columns, which saves most writes an allocation.
    rows: Option<Arc<quorumlite::Rows>>,
}

impl TransactionResult {
    pub(crate) fn new(mut result: quorumlite::TransactionResult) -> Self {
        let has_columns = !result.rows().columns().is_empty();
        let rows = has_columns.then(|| Arc::new(result.take_rows()));
        TransactionResult { counters: result, rows }
    }
}

#[pymethods]
impl TransactionResult {
    /// The number of rows that the statement itself inserted, updated or deleted.
    #[getter]
    fn rows_affected(&self) -> u64 {
        self.counters.rows_affected()
    }

    /// The rowid of the last row that the statement inserted, or 0.
    #[getter]
    fn last_insert_rowid(&self) -> i64 {
        self.counters.last_insert_rowid()
    }

    /// The ID of the statement's transaction in the outbox, once the option ``offline_writes`` has
    /// committed it there. The cluster has not confirmed it then.
    #[getter]
    fn outbox_id(&self) -> Option<u64> {
        self.counters.outbox_id()
    }

    /// The rows of a query or a RETURNING clause.
    #[getter]
    fn rows(&self) -> Rows {
        Rows::shared(self.rows.clone().unwrap_or_default())
    }
}
