//! [`NativeLock`]: the core's locks, behind the same checks as a node.

use pyo3::prelude::*;
use quorumlite::{Lock, LockOptions};

use crate::convert::{self, Any};
use crate::generated::LockHolder;
use crate::local::ProcessLocal;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;

/// Returns a `NativeLock`, or None if the lock is held and `wait` is false.
#[cfg_attr(false, returns = "Any")]
#[pyfunction]
pub(crate) fn take_lock(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
    ttl: Any<'_, '_>,
    timeout: Any<'_, '_>,
    wait: bool,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    let name = convert::required_text("name", name)?;
    let ttl = convert::seconds("ttl", ttl)?;
    let options = LockOptions { ttl, timeout: convert::seconds("timeout", timeout)? };
    Operation::start_inline(py, &call, async move {
        let lock = if wait {
            Some(node.lock(&name, options).await?)
        } else {
            node.try_lock(&name, options).await?
        };
        Ok(Success::new(lock.map(NativeLock::new)))
    })
}

/// Returns once the holder's token differs from `known`.
#[cfg_attr(false, returns = "dict[str, Any] | None")]
#[pyfunction]
pub(crate) fn next_lock_holder(
    py: Python<'_>,
    node: &NativeNode,
    name: String,
    known: Option<u64>,
) -> PyResult<Operation> {
    let (call, node) = node.begin(py)?;
    Operation::start_inline(py, &call, async move {
        Ok(Success::new(node.next_lock_holder(&name, known).await?.map(LockHolder::from)))
    })
}

/// The native side of a lock. When dropped, it is released.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeLock {
    lock: ProcessLocal<Lock>,
    #[pyo3(get)]
    name: String,
    #[pyo3(get)]
    token: u64,
    #[pyo3(get)]
    guard: String,
}

impl NativeLock {
    /// A lock of this process.
    pub(crate) fn new(lock: Lock) -> Self {
        let name = lock.name().to_owned();
        let token = lock.token();
        let guard = lock.guard();
        NativeLock { lock: ProcessLocal::new(lock), name, token, guard }
    }
}

#[pymethods]
impl NativeLock {
    /// Not in a child of the process, nor while the interpreter exits.
    #[getter]
    fn held(&self, py: Python<'_>) -> bool {
        self.lock.begin(py).is_ok_and(|(_call, lock)| lock.is_held())
    }

    /// Whether the caller is a child of the process that took it.
    #[getter]
    fn forked(&self) -> bool {
        self.lock.process.forked()
    }

    /// Returns whether it is no longer held, within `timeout`.
    #[cfg_attr(false, returns = "bool")]
    fn lost(&self, py: Python<'_>, timeout: Any<'_, '_>) -> PyResult<Operation> {
        let (_call, lock) = self.lock.begin(py)?;
        let timeout = convert::seconds("timeout", timeout)?.unwrap_or(std::time::Duration::MAX);
        let lost = lock.lost();
        self.lock.run(py, async move {
            Ok(Success::new(tokio::time::timeout(timeout, lost).await.is_ok()))
        })
    }

    fn release(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, lock) = self.lock.begin(py)?;
        let released = lock.release();
        self.lock.run(py, async move { released.await.map(|()| Success::Done) })
    }
}
