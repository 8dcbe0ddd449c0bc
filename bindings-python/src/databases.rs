//! The calls that open, create and migrate databases. `_async/databases.py` documents them.

use pyo3::prelude::*;
use quorumlite::host::absolute;
use quorumlite::{DatabasesMigrator, Migrations};

use crate::convert::{self, Any};
use crate::generated::MigrationProgress;
use crate::local::ProcessLocal;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;

/// Returns `NativeNode`.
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

/// Returns `NativeNode`.
#[pyfunction]
pub(crate) fn create_database(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
    folder: Any<'_, '_>,
) -> PyResult<Operation> {
    let wrap = node.wrapper();
    let (call, node) = node.begin(py)?;
    let name = convert::required_text("name", name)?;
    let folder =
        convert::optional_path("migrations", folder)?.map(absolute).map(Migrations::Folder);
    Operation::start_inline(py, &call, async move {
        node.create_database(&name, folder).await.map(wrap)
    })
}

#[pyfunction]
pub(crate) fn databases_migrator(
    py: Python<'_>,
    node: &NativeNode,
    pattern: Any<'_, '_>,
    folder: Any<'_, '_>,
) -> PyResult<NativeDatabasesMigrator> {
    let (_call, node) = node.begin(py)?;
    let pattern = convert::required_text("pattern", pattern)?;
    let folder = Migrations::Folder(absolute(convert::path("migrations", folder)?));
    Ok(NativeDatabasesMigrator(ProcessLocal::new(node.databases_migrator(&pattern, folder))))
}

/// Migrates many databases. Dropping it starts no further one.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeDatabasesMigrator(ProcessLocal<DatabasesMigrator>);

#[pymethods]
impl NativeDatabasesMigrator {
    /// Returns `dict[str, Any] | None`: a `MigrationProgress`, or None at the end.
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, migrator) = self.0.begin(py)?;
        self.0.run(py, async move {
            Ok(Success::new(migrator.next().await?.map(MigrationProgress::from)))
        })
    }
}
