//! [`NativeMigrator`]: the core's `Migrator`. `_migrations.py` calls the functions.

use pyo3::prelude::*;
use quorumlite::host::absolute;
use quorumlite::{MigrateOptions, Migration, MigrationStep, Migrations, Migrator};

use crate::convert::{self, Any};
use crate::local::ProcessLocal;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;
use crate::transaction::NativeTransaction;

/// Reads migrations from `folder`, or else from `listed`: version, name, the SQL unless it is a
/// function, and whether foreign keys are off.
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
    let migration = |(version, name, sql, keys_off): (_, String, Option<String>, _)| match sql {
        Some(sql) => Migration::sql(version, name, sql).foreign_keys_off(keys_off),
        None => Migration::external(version, name).foreign_keys_off(keys_off),
    };
    let migrations = match convert::optional_path("migrations", folder)? {
        Some(folder) => Migrations::Folder(absolute(folder)),
        None => Migrations::List(listed.into_iter().map(migration).collect()),
    };
    let dry_run = convert::boolean("dry_run", dry_run)?;
    let options = MigrateOptions { dry_run, timeout: convert::seconds("timeout", timeout)? };
    Ok(NativeMigrator(ProcessLocal::new(node.migrator(migrations, options))))
}

/// Applies migrations step by step. Dropping it closes it.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeMigrator(ProcessLocal<Migrator>);

#[pymethods]
impl NativeMigrator {
    /// Returns `tuple[int, NativeTransaction] | list[list[int]]`: see [`step_to_py`].
    fn next(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, migrator) = self.0.begin(py)?;
        self.0.run(py, async move {
            migrator.next().await.map(|step| Success::custom(move |py| step_to_py(py, step)))
        })
    }

    /// Returns `bool`.
    fn prepare_retry(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, migrator) = self.0.begin(py)?;
        self.0.run(py, async move { Ok(Success::new(migrator.prepare_retry().await)) })
    }

    /// Continues even if the caller stops waiting.
    fn close(&self, py: Python<'_>) -> PyResult<Operation> {
        self.0.finish(py, async |migrator| {
            migrator.close().await;
            Ok(Success::Done)
        })
    }
}

/// A version with its transaction; or, at the end, a list of the fields of a
/// `quorumlite.MigrationReport`.
fn step_to_py(py: Python<'_>, step: MigrationStep) -> PyResult<Py<PyAny>> {
    Ok(match step {
        MigrationStep::Call { version, transaction } => {
            (version, NativeTransaction::new(transaction)).into_pyobject(py)?.into_any().unbind()
        }
        MigrationStep::Done(r) => {
            vec![r.applied, r.pending, r.present, r.newer].into_pyobject(py)?.unbind()
        }
    })
}
