//! The SQL calls of a database, a transaction or a session, which is their first argument.
//!
//! Only a database takes `options`. With `blocking`, a call returns its result. Otherwise it may
//! return an `Operation` instead.

use std::sync::Arc;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorumlite::{ReadOptions, WriteOptions};
use quorumlite_ffi::{Executed, SqlHandle};

use crate::answer::{Answer, Call, IfAbandoned};
use crate::convert::{self, Any};
use crate::generated;
use crate::node::NativeNode;
use crate::rows::{self, FirstRow, Rows};
use crate::session::NativeSession;
use crate::stream::NativeStream;
use crate::transaction::{NativeTransaction, TransactionResult};

/// The options of a call, by the names of the core's fields.
type Options<'a, 'py> = &'a Bound<'py, PyDict>;

/// The result of a write.
#[derive(IntoPyObject)]
pub(crate) enum Written {
    Committed(rows::Result),
    InTransaction(TransactionResult),
}

impl From<Executed> for Written {
    fn from(executed: Executed) -> Self {
        match executed {
            Executed::Committed(result) => Written::Committed(rows::Result::new(result)),
            Executed::InTransaction(result) => {
                Written::InTransaction(TransactionResult::new(result))
            }
        }
    }
}

#[pyfunction]
pub(crate) fn query(
    handle: Any<'_, '_>,
    sql: Any<'_, '_>,
    params: Any<'_, '_>,
    options: Option<Options<'_, '_>>,
    blocking: bool,
) -> PyResult<Answer<Rows>> {
    let (call, handle) = begin(handle, blocking)?;
    let statement = convert::statement(sql, params)?;
    let options: ReadOptions = parse(options, generated::read_options)?;
    call.run(
        IfAbandoned::Stop,
        || async move { handle.query(statement, options).await.map(Rows::new) },
    )
}

#[cfg_attr(false, returns = "Row | None")]
#[pyfunction]
pub(crate) fn query_first(
    handle: Any<'_, '_>,
    sql: Any<'_, '_>,
    params: Any<'_, '_>,
    options: Option<Options<'_, '_>>,
    blocking: bool,
) -> PyResult<Answer<FirstRow>> {
    let (call, handle) = begin(handle, blocking)?;
    let statement = convert::statement(sql, params)?.for_first_row();
    let options: ReadOptions = parse(options, generated::read_options)?;
    call.run(
        IfAbandoned::Stop,
        || async move { handle.query(statement, options).await.map(FirstRow) },
    )
}

#[pyfunction]
pub(crate) fn query_stream(
    handle: Any<'_, '_>,
    sql: Any<'_, '_>,
    params: Any<'_, '_>,
    options: Option<Options<'_, '_>>,
    blocking: bool,
) -> PyResult<Answer<NativeStream>> {
    let (call, handle) = begin(handle, blocking)?;
    let statement = convert::statement(sql, params)?;
    let options: ReadOptions = parse(options, generated::read_options)?;
    let subject = call.subject();
    call.run(IfAbandoned::Stop, || async move {
        handle.query_stream(statement, options).await.map(|rows| NativeStream::new(rows, subject))
    })
}

#[pyfunction]
pub(crate) fn execute(
    handle: Any<'_, '_>,
    sql: Any<'_, '_>,
    params: Any<'_, '_>,
    options: Option<Options<'_, '_>>,
    blocking: bool,
) -> PyResult<Answer<Written>> {
    let (call, handle, if_abandoned) = begin_write(handle, blocking)?;
    let statement = convert::statement(sql, params)?;
    let options: WriteOptions = parse(options, generated::write_options)?;
    call.run(
        if_abandoned,
        || async move { handle.execute(statement, options).await.map(Written::from) },
    )
}

#[pyfunction]
pub(crate) fn execute_batch(
    handle: Any<'_, '_>,
    statements: Any<'_, '_>,
    options: Option<Options<'_, '_>>,
    blocking: bool,
) -> PyResult<Answer<Vec<Written>>> {
    let (call, handle, if_abandoned) = begin_write(handle, blocking)?;
    let statements = convert::statements(statements)?;
    let options: WriteOptions = parse(options, generated::write_options)?;
    call.run(if_abandoned, || async move {
        let results = handle.execute_batch(statements, options).await?;
        Ok(Vec::from_iter(results.into_iter().map(Written::from)))
    })
}

#[pyfunction]
pub(crate) fn execute_many(
    handle: Any<'_, '_>,
    sql: Any<'_, '_>,
    rows: Any<'_, '_>,
    options: Option<Options<'_, '_>>,
    blocking: bool,
) -> PyResult<Answer<Written>> {
    let (call, handle, if_abandoned) = begin_write(handle, blocking)?;
    let sql = convert::required_text("sql", sql)?;
    let rows = convert::parameter_rows(rows)?;
    let options: WriteOptions = parse(options, generated::write_options)?;
    call.run(if_abandoned, || async move {
        handle.execute_many(sql, rows, options).await.map(Written::from)
    })
}

fn begin<'py>(handle: Any<'_, 'py>, blocking: bool) -> PyResult<(Call<'py>, Arc<SqlHandle>)> {
    let py = handle.py();
    if let Ok(transaction) = handle.cast_exact::<NativeTransaction>() {
        transaction.get().connection.call(py, blocking)
    } else if let Ok(node) = handle.cast_exact::<NativeNode>() {
        node.get().call(py, blocking)
    } else {
        handle.cast_exact::<NativeSession>()?.get().0.call(py, blocking)
    }
}

fn begin_write<'py>(
    handle: Any<'_, 'py>,
    blocking: bool,
) -> PyResult<(Call<'py>, Arc<SqlHandle>, IfAbandoned)> {
    let (call, handle) = begin(handle, blocking)?;
    let if_abandoned = match *handle {
        SqlHandle::Database(_) if !blocking => {
            call.check_descriptors().map(|()| IfAbandoned::Continue)?
        }
        // The leader ends a write that has lost its caller, so Ctrl-C frees the write lock.
        SqlHandle::Database(_) | SqlHandle::Session(_) => {
            call.check_descriptors().map(|()| IfAbandoned::Stop)?
        }
        SqlHandle::Transaction(_) => IfAbandoned::Stop,
    };
    Ok((call, handle, if_abandoned))
}

fn parse<T: Default>(
    options: Option<Options<'_, '_>>,
    parser: fn(Options<'_, '_>) -> PyResult<T>,
) -> PyResult<T> {
    options.filter(|options| !options.is_empty()).map_or_else(|| Ok(T::default()), parser)
}
