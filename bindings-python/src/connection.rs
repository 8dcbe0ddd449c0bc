//! [`Connection`]: what a transaction and a session have in common.

use std::sync::Arc;

use pyo3::prelude::*;
use quorumlite_ffi::SqlHandle;

use crate::answer::Call;
use crate::local::ProcessLocal;
use crate::signals::Subject;

/// A transaction or a session, which runs one call at a time.
pub(crate) struct Connection {
    pub(crate) own: ProcessLocal<SqlHandle>,
    /// As in [`Subject`].
    node: Option<u64>,
}

impl Connection {
    pub(crate) fn new(handle: SqlHandle, node: Option<u64>) -> Self {
        Connection { own: ProcessLocal::new(handle), node }
    }

    pub(crate) fn call<'py>(
        &self,
        py: Python<'py>,
        blocking: bool,
    ) -> PyResult<(Call<'py>, Arc<SqlHandle>)> {
        let subject = Subject { node: self.node, connection: Some(self.own.id()) };
        self.own.call(py, subject, blocking)
    }
}
