//! [`Node::load`](crate::Node::load).

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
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
use super::scratch::Folder;
use crate::local::LocalNode;

/// Chunks that may be on their way at once.
const WINDOW: usize = 16;
/// How often each node has what is loaded meanwhile: in the log and in the database, here also as it was made ready.
const COPIES: u64 = 4;
/// The rate, in bytes a second, at which every replica can read and write its database again at the least.
const SLOWEST_DISK: u64 = 5_000_000;
/// How long is tried to take back what was sent.
const ABANDON: Duration = Duration::from_secs(10);

/// How a file is loaded.
#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    /// The timeout of each step; the node's if unset. The load as a whole has no time limit.
    pub timeout: Option<Duration>,
    /// Cancels the load until the content is replaced. Dropping the future does the same.
    pub cancel: Option<Cancel>,
}

/// See [`Node::load`](crate::Node::load).
pub(crate) fn load_file(
    node: &LocalNode,
    path: PathBuf,
    options: LoadOptions,
) -> Boxed<'_, Result<BackupSummary>> {
    boxed(async move {
        let core = node.core()?;
        let cancel = Cancel::child(std::iter::once(node.closing()).chain(&options.cancel));
        let _on_drop = cancel.on_drop();
        let name = random_u64()?;
        let folder = core.replica.identity.staging_dir()?.join(format!("{name:016x}"));
        let (ends, kept) = (cancel.clone(), node.reads().token());
        let prepared = blocking::run(move || {
            let prepared = Prepared::make(folder, &path, &ends);
            drop(kept);
            prepared
        });
        let prepared = prepared.await.unwrap_or_else(|e| Err(Error::closed().with_source(e)))?;
        cancel.unless(core.loader.check_free_space(COPIES * prepared.bytes)).await?;
        let mut load =
            Load { core: core.clone(), runtime: node.runtime().clone(), name, ends: false };
        let end = cancel.unless(load.send(&prepared, || node.deadline(options.timeout))).await?;

        // Not by closing: it may be in the log.
        let _in_flight = node.writes().token();
        let time = Duration::from_secs(60 + prepared.bytes / SLOWEST_DISK);
        let deadline = node.deadline(options.timeout).max(env::now() + time);
        let index = load.step(end, deadline).await?;
        // Otherwise it is taken back, which does nothing to one that has come to its end.
        load.ends = true;
        node.advance_to(index);
        core.replica.wait_applied(index, deadline).await?;
        Ok(BackupSummary { index, bytes: prepared.bytes })
    })
}

/// The content as every replica will have it, in a folder that goes with this.
struct Prepared {
    file: Arc<File>,
    bytes: u64,
    _folder: Folder,
}

impl Prepared {
    fn make(folder: PathBuf, from: &Path, cancel: &Cancel) -> Result<Prepared> {
        let folder = Folder::make(folder)?;
        let main = folder.path().join("content");
        with_decompressed(from, folder.path(), cancel, |from| {
            content(folder.path(), from, &main, cancel)
        })?;
        let failed = |e| backup_failed("read", &main, e);
        let file = File::open(&main).map_err(failed)?;
        let bytes = file.len().map_err(failed)?;
        Ok(Prepared { file: Arc::new(file), bytes, _folder: folder })
    }
}

/// A load of which chunks are in the log. They are taken back when it goes, unless it `ends` as it should.
struct Load {
    core: Arc<ClusterCore>,
    runtime: env::Spawner,
    name: u64,
    ends: bool,
}

impl Load {
    async fn step(&self, act: LoadAction, deadline: Instant) -> Result<u64> {
        self.core.loader.load_on_leader(&LoadStep { load: self.name, act }, deadline).await
    }

    /// Sends all chunks, each until its deadline, and says what comes after them.
    async fn send(
        &self,
        prepared: &Prepared,
        deadline: impl Fn() -> Instant,
    ) -> Result<LoadAction> {
        let mut number = 0;
        let mut on_the_way = FuturesUnordered::new();
        loop {
            let file = prepared.file.clone();
            let read = blocking::run(move || {
                let mut chunk = Vec::with_capacity(LOAD_CHUNK);
                (&*file).take(LOAD_CHUNK as u64).read_to_end(&mut chunk)?;
                let bytes = lz4_flex::block::compress_prepend_size(&chunk).into();
                let (crc, is_over) = (crc32c::crc32c(&chunk), chunk.is_empty());
                Ok((LoadAction::Keep { number, crc, bytes }, is_over))
            });
            let read = read.await.map_err(|e| Error::closed().with_source(e))?;
            let (chunk, is_over) =
                read.map_err(|e| backup_failed("read", Path::new("the copy"), e))?;
            if is_over {
                break;
            }
            let sent = self.step(chunk, deadline());
            number += 1;
            if number == 1 {
                // The others come to what this one has begun.
                sent.await?;
                continue;
            }
            on_the_way.push(sent);
            if on_the_way.len() >= WINDOW
                && let Some(sent) = on_the_way.next().await
            {
                sent?;
            }
        }
        while let Some(sent) = on_the_way.next().await {
            sent?;
        }
        Ok(LoadAction::Install { chunks: number })
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        if self.ends {
            return;
        }
        let (core, load) = (self.core.clone(), self.name);
        self.runtime.spawn(async move {
            let abandoned = LoadStep { load, act: LoadAction::Abandon };
            if let Err(e) = core.loader.load_on_leader(&abandoned, env::now() + ABANDON).await {
                tracing::warn!(error = %e, "what was sent of a file stays until the next one is loaded");
            }
        });
    }
}
