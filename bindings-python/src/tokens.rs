//! The calls that manage device tokens.

use std::time::Duration;

use pyo3::prelude::*;

use crate::convert::{self, Any};
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::{generated, options};

/// Returns the token. `expires` is in seconds.
#[pyfunction]
pub(crate) fn issue_token(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
    rights: Any<'_, '_>,
    expires: Option<f64>,
    databases: Option<Vec<String>>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let (name, rights) =
        (convert::required_text("name", name)?, options::parsed("rights", rights)?);
    // The core refuses a lifetime of 0.
    let expires = expires.map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default());
    let work =
        async move { node.issue_token(&name, rights, expires, databases).await.map(Success::new) };
    Operation::start_inline(py, &call, work)
}

#[pyfunction]
pub(crate) fn revoke_token(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let name = convert::required_text("name", name)?;
    let work = async move { node.revoke_token(&name).await.map(|()| Success::Done) };
    Operation::start_inline(py, &call, work)
}

/// Returns the fields of each `quorumlite.TokenInfo`.
#[pyfunction]
pub(crate) fn list_tokens(py: Python<'_>, node: &NativeNode) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    Operation::start_inline(py, &call, async move {
        node.tokens().await.map(|all| Success::list(all, generated::TokenInfo::from))
    })
}
