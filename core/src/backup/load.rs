//! [`Node::load`](crate::Node::load).

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryFutureExt, TryStreamExt, stream};
use quorumlite_base::boxed::{Boxed, boxed};
use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::env::blocking;
use quorumlite_base::error::{Error, Result};
use quorumlite_base::host::disk::backup_failed;
use quorumlite_base::host::files::File;
use quorumlite_cluster::ClusterCore;
use quorumlite_cluster::backup_file::gzip::with_decompressed;
use quorumlite_cluster::random::random_u64;
use quorumlite_sqlite::{LOAD_CHUNK, LoadAction, LoadStep, content};

use super::make::BackupSummary;
use super::scratch::StagingDir;
use super::warnings::log_load_warnings;
use crate::local::LocalNode;

/// The maximum number of chunks in flight.
const MAX_CHUNKS_IN_FLIGHT: usize = 16;
/// Copies of the file that a node may hold during a load: log, database and staging.
const DISK_COPIES: u64 = 4;
/// The lowest assumed rate, in bytes per second, at which a replica rewrites its database.
const MIN_DISK_RATE: u64 = 5_000_000;
/// The timeout for discarding the chunks of an abandoned load.
const ABANDON_TIMEOUT: Duration = Duration::from_secs(10);

/// The options of a load.
#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    /// The timeout of each step; the node's if unset. The load as a whole has no time limit.
    pub timeout: Option<Duration>,
    /// Cancels the load until the content is replaced. Dropping the future does the same.
    pub cancel: Option<Cancel>,
}

/// See [`Node::load`](crate::Node::load). With `base`, any other data version is a `Conflict`.
pub(crate) fn load_file(
    node: &LocalNode,
    path: PathBuf,
    base: Option<u64>,
    options: LoadOptions,
) -> Boxed<'_, Result<BackupSummary>> {
    boxed(async move {
        let core = node.core()?;
        let cancel = Cancel::child(std::iter::once(node.closing()).chain(&options.cancel));
        let _on_drop = cancel.on_drop();
        let name = random_u64()?;
        let folder = core.replica.identity.staging_dir()?.join(format!("{name:016x}"));
        let (task_cancel, read_guard) = (cancel.clone(), node.reads().token());
        let feature_version = core.consensus.database().feature_version().load(Ordering::Acquire);
        let prepared = blocking::run(move || {
            let prepared = Prepared::make(folder, &path, feature_version, &task_cancel);
            drop(read_guard);
            prepared
        });
        let prepared = prepared.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))?;
        cancel.unless(core.loader.check_free_space(DISK_COPIES * prepared.bytes)).await?;
        let mut load =
            Load { core: core.clone(), runtime: node.runtime().clone(), name, completed: false };
        let chunks = cancel.unless(load.send(&prepared, || node.deadline(options.timeout))).await?;
        let end = LoadAction::Install { chunks, base, fence: node.fence() };

        // Closing must not cancel the last step: it may already be in the log.
        let _in_flight = node.writes().token();
        let time = Duration::from_secs(60 + prepared.bytes / MIN_DISK_RATE);
        let deadline = node.deadline(options.timeout).max(env::now() + time);
        let index = load.step(end, deadline).await?;
        // On an error the load is abandoned, which has no effect if it did complete.
        load.completed = true;
        node.advance_to(index);
        core.replica.wait_applied(index, deadline).await?;
        let warnings = log_load_warnings(node).await;
        Ok(BackupSummary { index, bytes: prepared.bytes, warnings })
    })
}

/// The content to replicate, in a folder that is deleted on drop.
struct Prepared {
    file: Arc<File>,
    bytes: u64,
    _folder: StagingDir,
}

impl Prepared {
    fn make(
        folder: PathBuf,
        from: &Path,
        feature_version: u32,
        cancel: &Cancel,
    ) -> Result<Prepared> {
        let folder = StagingDir::make(folder)?;
        let main = folder.path().join("content");
        with_decompressed(from, folder.path(), cancel, |from| {
            content(folder.path(), from, &main, feature_version, cancel)
        })?;
        let failed = |e| backup_failed("read", &main, e);
        let file = File::open(&main).map_err(failed)?;
        let bytes = file.len().map_err(failed)?;
        Ok(Prepared { file: Arc::new(file), bytes, _folder: folder })
    }

    /// Reads and compresses the next chunk of the file.
    async fn next_chunk(&self, number: u64) -> Result<LoadAction> {
        let file = self.file.clone();
        let read = blocking::run(move || {
            let mut chunk = Vec::with_capacity(LOAD_CHUNK);
            (&*file).take(LOAD_CHUNK as u64).read_to_end(&mut chunk)?;
            let bytes = lz4_flex::block::compress_prepend_size(&chunk).into();
            Ok(LoadAction::Store { number, crc: crc32c::crc32c(&chunk), bytes })
        });
        let read = read.await.map_err(|e| Error::closed().with_source(e))?;
        read.map_err(|e| backup_failed("read", Path::new("the copy"), e))
    }
}

/// A load with chunks in the log. Dropping it discards them unless it has completed.
struct Load {
    core: Arc<ClusterCore>,
    runtime: env::Spawner,
    name: u64,
    completed: bool,
}

impl Load {
    async fn step(&self, act: LoadAction, deadline: Instant) -> Result<u64> {
        self.core.loader.load_on_leader(&LoadStep { load: self.name, act }, deadline).await
    }

    /// Sends all chunks, each with its own deadline, and returns their number.
    async fn send(&self, prepared: &Prepared, deadline: impl Fn() -> Instant) -> Result<u64> {
        let chunks = prepared.bytes.div_ceil(LOAD_CHUNK as u64);
        // The first chunk starts the load, so it must arrive first.
        self.step(prepared.next_chunk(0).await?, deadline()).await?;
        stream::iter(1..chunks)
            .then(|number| prepared.next_chunk(number))
            .try_for_each_concurrent(MAX_CHUNKS_IN_FLIGHT, |chunk| {
                self.step(chunk, deadline()).map_ok(drop)
            })
            .await?;
        Ok(chunks)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        if self.completed {
            return;
        }
        let (core, load) = (self.core.clone(), self.name);
        self.runtime.spawn(async move {
            let abandoned = LoadStep { load, act: LoadAction::Abandon };
            if let Err(e) = core.loader.load_on_leader(&abandoned, env::now() + ABANDON_TIMEOUT).await {
                tracing::warn!(error = %e, "cannot discard the chunks of an abandoned load; they remain until the next load");
            }
        });
    }
}
