//! [`NativeMigrator`]: the core's `Migrator`. `_async/migrations.py` calls the functions.

use pyo3::prelude::*;
use quorumlite::host::absolute;
use quorumlite::{MigrateOptions, Migration, MigrationStep, Migrations, Migrator};

use crate::convert::{self, Any};
use crate::generated::MigrationProgress;
use crate::local::ProcessLocal;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::transaction::NativeTransaction;

/// The migrations in `folder`, or else those `listed`: version, name, the SQL unless it is a
/// function, and whether foreign keys are off.
fn migrations(
    folder: Any<'_, '_>,
    listed: Vec<(u64, String, Option<String>, bool)>,
) -> PyResult<Migrations> {
    let migration = |(version, name, sql, keys_off): (_, String, Option<String>, _)| match sql {
        Some(sql) => Migration::sql(version, name, sql).foreign_keys_off(keys_off),
        None => Migration::external(version, name).foreign_keys_off(keys_off),
    };
    Ok(match convert::optional_path("migrations", folder)? {
        Some(folder) => Migrations::Folder(absolute(folder)),
        None => Migrations::List(listed.into_iter().map(migration).collect()),
    })
}

#[pyfunction]
pub(crate) fn migrator(
    py: Python<'_>,
    node: &NativeNode,
    folder: Any<'_, '_>,
    listed: Vec<(u64, String, Option<String>, bool)>,
    dry_run: Any<'_, '_>,
    timeout: Any<'_, '_>,
) -> PyResult<NativeMigrator> {
    let (_call, node) = node.begin(py)?;
    let dry_run = convert::boolean("dry_run", dry_run)?;
    let options = MigrateOptions { dry_run, timeout: convert::seconds("timeout", timeout)? };
    Ok(NativeMigrator(ProcessLocal::new(node.migrator(migrations(folder, listed)?, options))))
}

#[pyfunction]
pub(crate) fn database_creator(
    py: Python<'_>,
    node: &NativeNode,
    name: Any<'_, '_>,
    folder: Any<'_, '_>,
    listed: Vec<(u64, String, Option<String>, bool)>,
) -> PyResult<NativeMigrator> {
    let (_call, node) = node.begin(py)?;
    let name = convert::required_text("name", name)?;
    Ok(NativeMigrator(ProcessLocal::new(node.database_creator(&name, migrations(folder, listed)?))))
}

#[pyfunction]
pub(crate) fn databases_migrator(
    py: Python<'_>,
    node: &NativeNode,
    pattern: Any<'_, '_>,
    folder: Any<'_, '_>,
    listed: Vec<(u64, String, Option<String>, bool)>,
) -> PyResult<NativeMigrator> {
    let (_call, node) = node.begin(py)?;
    let pattern = convert::required_text("pattern", pattern)?;
    let migrator = node.databases_migrator(&pattern, migrations(folder, listed)?);
    Ok(NativeMigrator(ProcessLocal::new(migrator)))
}

/// Applies migrations step by step. Dropping it closes it.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeMigrator(ProcessLocal<Migrator>);

#[pymethods]
impl NativeMigrator {
    /// Returns `tuple[int, NativeTransaction] | dict[str, Any] | list[list[int]]`: see [`step_to_py`].
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, migrator) = self.0.begin(py)?;
        self.0.run(py, async move {
            migrator.next().await.map(|step| Success::custom(move |py| step_to_py(py, step)))
        })
    }

    /// Returns `bool`.
    fn report_failure(
        &self,
        py: Python<'_>,
        message: String,
        is_conflict: bool,
    ) -> PyResult<Operation> {
        self.0.finish(py, async move |migrator| {
            Ok(Success::new(migrator.report_failure(message, is_conflict).await))
        })
    }

    /// Continues even if the caller stops waiting.
    fn close(&self, py: Python<'_>) -> PyResult<Operation> {
        self.0.finish(py, async |migrator| {
            migrator.close().await;
            Ok(Success::Done)
        })
    }
}

/// A version with its transaction, the fields of a `MigrationProgress` by name, or at the end a
/// list of the fields of a `MigrationReport`.
fn step_to_py(py: Python<'_>, step: MigrationStep) -> PyResult<Py<PyAny>> {
    Ok(match step {
        MigrationStep::Call { version, transaction } => {
            (version, NativeTransaction::new(transaction)).into_pyobject(py)?.into_any().unbind()
        }
        MigrationStep::Progress(now) => {
            MigrationProgress::from(now).into_pyobject(py)?.into_any().unbind()
        }
        MigrationStep::Done(r) => {
            vec![r.applied, r.pending, r.present, r.newer].into_pyobject(py)?.unbind()
        }
    })
}
