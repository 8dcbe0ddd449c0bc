//! [`Pruner`]: deletes expired backups. It runs in its own task, so that listing and deleting a long
//! history delays no upload.

use quorumlite_base::cancel::{Cancel, CancelOnDrop};
use quorumlite_base::env;
use quorumlite_base::error::Result;
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::service::task_failed;
use super::writer::BackupWriter;

/// Runs one round at a time.
#[derive(Default)]
pub(super) struct Pruner {
    running: Option<(JoinHandle<Result<()>>, CancelOnDrop)>,
    /// The writer and the index of a base that no round has followed yet.
    due: Option<(BackupWriter, u64)>,
}

impl Pruner {
    /// Asks for a round, because `writer` has stored a base at `index`.
    pub(super) fn request(&mut self, writer: &BackupWriter, index: u64) {
        // Keep objects written before `timestamped` was turned off.
        if writer.options.timestamped {
            self.due = Some((writer.clone(), index));
        }
    }

    /// Starts a round if one is due, without waiting for it.
    ///
    /// # Errors
    /// Those of a round that has ended.
    pub(super) async fn poll(&mut self) -> Result<()> {
        if self.running.as_ref().is_some_and(|(task, _)| !task.is_finished()) {
            return Ok(());
        }
        self.advance().await
    }

    /// Waits for all rounds.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.advance().await?;
        self.advance().await
    }

    /// Waits for the running round, and starts the next.
    async fn advance(&mut self) -> Result<()> {
        if let Some((task, _cancel)) = self.running.take() {
            task.await.unwrap_or_else(|_| Err(task_failed()))?;
        }
        // A later leader prunes after its own base.
        if let Some((writer, index)) = self.due.take().filter(|(writer, _)| writer.is_current()) {
            let backups = writer.backups.clone();
            let cancel = Cancel::child([&backups.cancel]);
            let on_drop = cancel.on_drop();
            let task = async move { cancel.unless(prune(&writer, index)).await };
            self.running =
                Some((env::spawn_tracked(&backups.tasks, task.in_current_span()), on_drop));
        }
        Ok(())
    }
}

async fn prune(writer: &BackupWriter, index: u64) -> Result<()> {
    let keep = writer.options.keep as usize;
    let catalog = writer.archive.expiring(&writer.timeline, keep).await?;
    let surplus = catalog.surplus(keep, index);
    if surplus.is_empty() || writer.last_shared_write(&catalog).await?.is_none() {
        return Ok(());
    }
    // A newer leader may depend on objects that this node considers expired.
    writer.confirm().await?;
    writer.archive.remove(&surplus).await
}
