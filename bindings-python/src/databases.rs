//! The calls that choose a database. `_async/node.py` documents them.

use pyo3::prelude::*;

use crate::convert::{self, Any};
use crate::node::NativeNode;
use crate::operation::Operation;

#[cfg_attr(false, returns = "NativeNode")]
#[pyfunction]
pub(crate) fn open_database(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
) -> PyResult<Operation> {
    let wrap = node.wrapper();
    let (call, node) = node.begin(py)?;
    let name = convert::required_text("name", name)?;
    Operation::start_inline(py, &call, async move { node.database(&name).await.map(wrap) })
}
