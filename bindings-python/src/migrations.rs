//! [`NativeMigrator`]: the steps of a migration. `_async/migrations.py` calls the functions.

use pyo3::prelude::*;
use quorumlite::{MigrateOptions, Migrations, Migrator};
use quorumlite_ffi::migrations::{Failure, Listed, Step, Steps, source};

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
    let list = listed.into_iter().map(|(version, name, sql, foreign_keys_off)| Listed {
        version,
        name,
        sql,
        foreign_keys_off,
    });
    Ok(source(convert::optional_path("migrations", folder)?, list))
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
    Ok(NativeMigrator::new(node.migrator(migrations(folder, listed)?, options)))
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
    Ok(NativeMigrator::new(node.database_creator(&name, migrations(folder, listed)?)))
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
    Ok(NativeMigrator::new(migrator))
}

/// Applies migrations step by step. Dropping it closes it.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeMigrator(ProcessLocal<Steps>);

impl NativeMigrator {
    fn new(migrator: Migrator) -> Self {
        NativeMigrator(ProcessLocal::new(migrator.into()))
    }
}

#[pymethods]
impl NativeMigrator {
    /// `failure` is the text of the last function's exception, and whether that was a conflict.
    #[cfg_attr(false, returns = "tuple[int, Any] | dict[str, Any] | list[list[int]] | None")]
    fn next(&self, py: Python<'_>, failure: Option<(String, bool)>) -> PyResult<Operation> {
        let (_call, steps) = self.0.begin(py)?;
        let failure = failure.map(|(message, is_conflict)| Failure { message, is_conflict });
        self.0.run(py, async move {
            steps.next(failure).await.map(|step| Success::custom(move |py| step_to_py(py, step)))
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

/// A version with its transaction, the fields of a `MigrationProgress` by name, None to raise
/// the failure, or at the end a list of the fields of a `MigrationReport`.
fn step_to_py(py: Python<'_>, step: Step) -> PyResult<Py<PyAny>> {
    Ok(match step {
        Step::Call { version, transaction } => {
            (version, NativeTransaction::new(transaction)).into_pyobject(py)?.into_any().unbind()
        }
        Step::Progress(now) => MigrationProgress::from(now).into_pyobject(py)?.into_any().unbind(),
        Step::Rethrow => py.None(),
        Step::Done(r) => vec![r.applied, r.pending, r.present, r.newer].into_pyobject(py)?.unbind(),
    })
}
