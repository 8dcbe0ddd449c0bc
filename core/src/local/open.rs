//! Opening a data directory, or sharing the node that already has it open in this process.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::descriptors;
use quorumlite_base::host::memory_folder::MemoryFolder;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, Registry, Slot, canonical};

use super::LocalNode;

impl LocalNode {
    /// Opens a handle, and calls `start` with a deadline if the node is not running. Other calls
    /// for this directory wait meanwhile.
    pub(crate) async fn open<F: Future<Output = Result<Arc<ClusterCore>>> + Send>(
        config: Config,
        start: impl FnOnce(Config, Slot, Instant) -> F + Send,
    ) -> Result<LocalNode> {
        // Otherwise a socket could get the descriptor of a closed standard stream.
        if let Err(e) = descriptors::fill_standard() {
            tracing::warn!(error = %e, "cannot reserve file descriptors 0 to 2");
        }
        let memory = MemoryFolder::named(config.dir())?;
        let config = match &memory {
            Some(claim) => config.in_memory(claim.0.path()),
            None => {
                // Resolve the path once, because a symbolic link in it may change.
                let dir = canonical(config.dir())?;
                config.at(dir)
            }
        };
        let slot = Registry::slot(config.dir().to_owned());
        let deadline = env::now() + config.timeout;
        let Ok(mut entry) = env::timeout_at(deadline, slot.lock()).await else {
            return Err(still_opening(config.dir()));
        };
        let in_use =
            |core: &Arc<ClusterCore>| core.handles() > 0 && core.replica.identity.is_in_place();
        let core = match entry.upgrade().filter(in_use) {
            Some(core) => {
                core.consensus.database().check_files()?;
                core.check_same(&config)?;
                core
            }
            None => {
                let core = start(config.clone(), slot.clone(), deadline).await?;
                *entry = Arc::downgrade(&core);
                core
            }
        };
        core.add_handle();
        drop(entry);
        Ok(LocalNode::new(core, slot, memory, (config.timeout, config.consistency), false))
    }
}

fn still_opening(dir: &Path) -> Error {
    Error::new(
        ErrorKind::Timeout,
        "TIMEOUT",
        format!(
            "timed out: another call in this process is still opening or closing {}",
            dir.display()
        ),
    )
}
