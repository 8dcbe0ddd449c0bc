//! Opening a data directory, or sharing the node that already has it open in this process.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::temporary_folder::Claim;
use quorumlite_cluster::config::Config;
use quorumlite_cluster::{ClusterCore, DataDirectory, Registry, Slot, check_import_file};

use super::{Defaults, Inner, LocalNode};

impl LocalNode {
    /// Opens a handle, or returns `None` if another process has locked the directory, whose path
    /// must be canonical. Calls `start` if the node is not running; other calls for this directory
    /// wait meanwhile.
    pub(crate) async fn open<F: Future<Output = Result<Arc<ClusterCore>>> + Send>(
        config: &Config,
        memory: Option<Arc<Claim>>,
        deadline: Instant,
        start: impl FnOnce(DataDirectory, Slot) -> F + Send,
    ) -> Result<Option<LocalNode>> {
        let slot = Registry::slot(config.dir().to_owned());
        let Ok(mut entry) = env::timeout_at(deadline, slot.lock()).await else {
            return Err(still_opening(config.dir()));
        };
        let in_use =
            |core: &Arc<ClusterCore>| core.handles() > 0 && core.replica.identity.is_in_place();
        let core = match entry.upgrade().filter(in_use) {
            Some(core) => {
                core.consensus.system_database().check_files()?;
                core.check_same(config)?;
                check_import_file(config).await?;
                core
            }
            None => {
                let locked = DataDirectory::try_lock(config.dir(), config.accepts_clients())?;
                let Some(directory) = locked else { return Ok(None) };
                let core = start(directory, slot.clone()).await?;
                *entry = Arc::downgrade(&core);
                core
            }
        };
        core.add_handle();
        drop(entry);
        Ok(Some(LocalNode::new(core, slot, memory, Defaults::of(config), false)))
    }

    /// A handle with the defaults of a client. It is [weak](LocalNode::weak), unless `keeps_open`
    /// is set and the node has not begun to shut down.
    pub(crate) async fn for_client(
        &self,
        timeout: Duration,
        keeps_open: bool,
    ) -> Result<LocalNode> {
        self.core()?;
        let Inner { core, slot, .. } = &*self.inner;
        let mut is_weak = true;
        // Shutdown holds the slot while it waits for the server, which calls this.
        if keeps_open
            && let Some(_entry) = core.servers.stop.run_until_cancelled(slot.lock()).await
            && core.handles() > 0
        {
            core.add_handle();
            is_weak = false;
        }
        Ok(LocalNode::new(
            core.clone(),
            slot.clone(),
            None,
            Defaults { timeout, settings: Default::default() },
            is_weak,
        ))
    }
}

fn still_opening(dir: &Path) -> Error {
    Error::new(
        ErrorCode::Timeout,
        format!(
            "timed out: another call in this process is still opening or closing {}",
            dir.display()
        ),
    )
}
