//! [`NativeCluster`]: the test cluster, which `_async/testing.py` wraps.

use std::path::PathBuf;

use pyo3::prelude::*;
use quorumlite_ffi::SharedCluster;

use crate::errors::to_py;
use crate::generated;
use crate::handle::Handle;
use crate::local::ProcessLocal;
use crate::node::NativeNode;
use crate::operation::Operation;
use crate::outcome::Success;

/// Creates a cluster in a new folder in `parent`. Its nodes are stopped.
#[pyfunction]
pub(crate) fn create_cluster(
    py: Python<'_>,
    parent: PathBuf,
    size: u32,
) -> PyResult<NativeCluster> {
    let cluster = SharedCluster::new(&parent, size).map_err(|e| to_py(py, e))?;
    Ok(NativeCluster(ProcessLocal::new(cluster)))
}

/// Dropping it deletes the files.
#[pyclass(frozen, module = "quorumlite._quorumlite")]
pub(crate) struct NativeCluster(ProcessLocal<SharedCluster>);

#[pymethods]
impl NativeCluster {
    #[getter]
    fn urls(&self, py: Python<'_>) -> PyResult<Vec<String>> {
        self.0.begin(py).map(|(_call, cluster)| cluster.urls().to_vec())
    }

    #[cfg_attr(false, returns = "int")]
    fn leader(&self, py: Python<'_>) -> PyResult<Operation> {
        let (_call, cluster) = self.0.begin(py)?;
        self.0.run(py, async move { cluster.leader().await.map(Success::new) })
    }

    fn stop(&self, py: Python<'_>, index: usize) -> PyResult<Operation> {
        self.0.finish(py, async move |cluster| cluster.stop(index).await.map(|()| Success::Done))
    }

    /// `options` are those of `open`, for each node.
    #[cfg_attr(false, returns = "list[NativeNode | None]")]
    fn restart(
        &self,
        py: Python<'_>,
        indexes: Vec<usize>,
        options: Vec<Bound<'_, PyAny>>,
    ) -> PyResult<Operation> {
        let (call, cluster) = self.0.begin(py)?;
        crate::logging::start_default(py, &call)?;
        #[cfg(feature = "http")]
        quorumlite_http::install();
        let configs = options.iter().map(generated::config).collect::<PyResult<Vec<_>>>()?;
        let process = self.0.process;
        self.0.run(py, async move {
            let opened = cluster.restart(&indexes, &configs).await?;
            let wrap = |node| NativeNode { handle: Handle::new(process, node) };
            Ok(Success::list(opened, |node| node.map(wrap)))
        })
    }

    fn close(&self, py: Python<'_>) -> PyResult<Operation> {
        self.0.finish(py, async |cluster| cluster.close().await.map(|()| Success::Done))
    }
}
