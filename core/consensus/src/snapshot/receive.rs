//! [`SnapshotReceiver`]: receives a snapshot into a file beside the live database.
//!
//! Pages found anywhere in an old copy, or left by an interrupted transfer, are not sent again.

#[cfg(test)]
#[path = "receive_tests.rs"]
mod tests;

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorumlite_base::env::{self, InjectedBug, blocking};
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::disk::require_free_bytes;
use quorumlite_base::host::files;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::status::SnapshotProgress;
use quorumlite_system::Database;
use tokio::sync::{Mutex, oneshot};

use super::data::{Snapshot, SnapshotData};
use super::io::{PAGES_PER_REQUEST, storage_failed};
use super::old_copy::{HASH_BUFFER, OldCopy, PageHash, SEED_FILE, page_hash};
use crate::apply::queue::{FileGuard, ReadyImage};
use crate::codec;
use crate::proto;
use crate::types::{self, SnapshotMeta, StoredMembership, Vote};

/// The file that collects the pages. Old content is reused only if its hash matches.
const FILE: &str = "partial.image";
/// An older partial file is removed at startup.
const PARTIAL_TTL: Duration = Duration::from_secs(24 * 3600);
/// A transfer that is idle for this long is aborted.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Uncompressed bytes of one chunk, at most.
const MAX_CHUNK: usize = 1 << 20;

/// The receiving side: at most one transfer at a time, a newer one replaces it.
pub(crate) struct SnapshotReceiver {
    dir: PathBuf,
    current: Arc<Mutex<Option<Transfer>>>,
    file_lock: Arc<Mutex<()>>,
    progress: Arc<quorumlite_base::sync::Mutex<Option<SnapshotProgress>>>,
    /// The local error that rejected the last chunk.
    last_error: quorumlite_base::sync::Mutex<Option<Error>>,
    /// The transfer that this node requested, and the task that waits for it.
    requested: quorumlite_base::sync::Mutex<Option<(u64, oneshot::Sender<Snapshot>)>>,
}

struct Transfer {
    id: u64,
    is_requested: bool,
    vote: Vote,
    meta: SnapshotMeta,
    length: u64,
    /// Bytes of the image that are in the file.
    present: u64,
    path: PathBuf,
    file: File,
    page_size: usize,
    local: LocalPages,
    used: Instant,
    file_lock: FileGuard,
}

/// The pages available locally when the transfer started.
#[derive(Default)]
struct LocalPages {
    /// The pages in the partial file, by position.
    partial: Vec<PageHash>,
    copies: Vec<OldCopy>,
}

/// A complete, verified image that is ready to be installed.
pub(crate) struct Received {
    pub vote: Vote,
    pub snapshot: Snapshot,
    /// The ID of the transfer, if this node requested it.
    pub requested: Option<u64>,
}

impl SnapshotReceiver {
    /// Images are collected in `dir`. Each transfer creates it, because applications such as
    /// diskcache remove the empty directories beside their database.
    pub(crate) fn new(dir: PathBuf) -> Result<SnapshotReceiver> {
        let io = |e| storage_failed(&dir, e);
        let found = if dir.exists() { files::list(&dir).map_err(io)? } else { Vec::new() };
        for path in found {
            let changed = std::fs::symlink_metadata(&path).and_then(|found| found.modified());
            let age = changed.ok().and_then(|at| env::wall_clock().duration_since(at).ok());
            let is_stale = !path.ends_with(FILE) || age.is_none_or(|age| age > PARTIAL_TTL);
            if is_stale && !path.ends_with(SEED_FILE) {
                files::remove_file(&path).map_err(io)?;
            }
        }
        Ok(SnapshotReceiver {
            dir,
            current: Arc::default(),
            file_lock: Arc::default(),
            progress: Arc::default(),
            last_error: quorumlite_base::sync::Mutex::default(),
            requested: quorumlite_base::sync::Mutex::default(),
        })
    }

    /// Deletes the seed after an installation.
    pub(crate) fn remove_seed(&self) {
        // There is usually none.
        _ = files::remove_file(self.dir.join(SEED_FILE));
    }

    /// Where images are collected.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The progress of the current or last transfer.
    pub(crate) fn progress(&self) -> Option<SnapshotProgress> {
        self.progress.lock().clone()
    }

    /// Adds to the progress of the last transfer.
    pub(super) fn add_progress(&self, total: u64, present: u64, received: u64) {
        if let Some(progress) = &mut *self.progress.lock() {
            progress.present_bytes += present;
            progress.total_bytes = progress.present_bytes.max(progress.total_bytes + total);
            progress.received_bytes += received;
        }
    }

    /// Why this node cannot receive a snapshot: a full disk, say.
    pub(crate) fn last_error(&self) -> Option<Error> {
        self.last_error.lock().clone()
    }

    /// Accepts the transfer `id` outside Raft until the returned receiver is dropped.
    pub(crate) fn accept_requested(&self, id: u64) -> oneshot::Receiver<Snapshot> {
        let (sender, receiver) = oneshot::channel();
        *self.requested.lock() = Some((id, sender));
        receiver
    }

    fn is_awaited(&self, id: u64) -> bool {
        self.requested.lock().as_ref().is_some_and(|(own, to)| *own == id && !to.is_closed())
    }

    /// Passes the result of the transfer `id` to the task that requested it.
    pub(crate) fn deliver(&self, id: u64, snapshot: Snapshot) -> Result<()> {
        let (_, to) = self.requested.lock().take_if(|(own, _)| *own == id).ok_or_else(replaced)?;
        to.send(snapshot).map_err(|_| replaced())
    }

    /// Ends the transfer `id` if it is running, and keeps its pages for the next one.
    pub(crate) async fn abort(&self, id: u64) {
        self.current.lock().await.take_if(|transfer| transfer.id == id);
    }

    fn record_error<T>(&self, result: Result<T>) -> Result<T> {
        let last_error = result.as_ref().err().filter(|e| is_local_error(e)).cloned();
        *self.last_error.lock() = last_error;
        result
    }

    /// Starts a transfer, aborting any current one. Returns whether the sender should send hashes
    /// first.
    ///
    /// # Errors
    /// `Unavailable` (`NOT_READY`) while an earlier snapshot is being installed; a
    /// malformed request; disk errors.
    pub(crate) async fn begin(&self, begin: proto::SnapshotBegin) -> Result<bool> {
        let membership = begin.membership.ok_or_else(|| codec::malformed("a snapshot"))?;
        let meta = SnapshotMeta {
            last_log_id: begin.last_log_id.as_ref().map(codec::log_id_from_proto),
            last_membership: StoredMembership::new(
                begin.membership_log_id.as_ref().map(codec::log_id_from_proto),
                codec::membership_from_proto(membership)?,
            ),
        };
        let vote = codec::vote_from_proto(begin.vote)?;
        let page_size = begin.page_size as usize;
        let valid = page_size.is_power_of_two()
            && (512..=65_536).contains(&page_size)
            && begin.length.is_multiple_of(page_size as u64);
        if !valid {
            return Err(codec::malformed("a snapshot"));
        }
        let mut current = self.current.lock().await;
        if begin.requested && !self.is_awaited(begin.transfer) {
            return Err(replaced());
        }
        drop(current.take());
        let file_lock = self.file_lock.clone().try_lock_owned().map_err(|_| installing())?;
        let name = if InjectedBug::TransferIntoLiveFile.is_active() {
            "../state/quorumlite.system"
        } else {
            FILE
        };
        let path = self.dir.join(name);
        let length = begin.length;
        let opened = blocking({
            let dir = self.dir.clone();
            let path = path.clone();
            move || {
                files::create_dir_all(&dir).map_err(|e| storage_failed(&dir, e))?;
                let (file, local) = open_partial(&dir, &path, length, page_size)?;
                Ok((file, local, file_lock))
            }
        });
        let (file, local, file_lock) = self.record_error(opened.await)?;
        let compare = !local.partial.is_empty() || !local.copies.is_empty();
        *self.progress.lock() =
            Some(SnapshotProgress { total_bytes: length, present_bytes: 0, received_bytes: 0 });
        *current = Some(Transfer {
            id: begin.transfer,
            is_requested: begin.requested,
            vote,
            meta,
            length,
            present: 0,
            path,
            file,
            page_size,
            local,
            used: env::now(),
            file_lock,
        });
        self.watch(begin.transfer);
        Ok(compare)
    }

    /// Starts a transfer whose image the caller writes itself.
    ///
    /// # Errors
    /// `NOT_READY`.
    pub(crate) fn begin_view(&self) -> Result<FileGuard> {
        let file_lock = self.file_lock.clone().try_lock_owned().map_err(|_| installing())?;
        *self.progress.lock() =
            Some(SnapshotProgress { total_bytes: 0, present_bytes: 0, received_bytes: 0 });
        Ok(file_lock)
    }

    /// Aborts the transfer if its sender disappears, because it keeps files open.
    fn watch(&self, id: u64) {
        let current = Arc::downgrade(&self.current);
        env::spawn(async move {
            loop {
                env::sleep(IDLE_TIMEOUT).await;
                let Some(current) = current.upgrade() else { return };
                let mut current = current.lock().await;
                let silent = |t: &mut Transfer| env::since(t.used) >= IDLE_TIMEOUT;
                match current.as_mut().filter(|t| t.id == id).map(silent) {
                    Some(false) => {}
                    Some(true) => {
                        *current = None;
                        return;
                    }
                    None => return,
                }
            }
        });
    }

    /// Returns a bitmap of the pages that this node lacks.
    pub(crate) async fn pages(&self, body: Bytes) -> Result<Vec<u8>> {
        let diff_request: proto::SnapshotPages = codec::decode(body, "a snapshot's pages")?;
        self.on_transfer(diff_request.transfer, 0, move |transfer| {
            transfer.find(diff_request.offset, &diff_request.hashes)
        })
        .await
    }

    /// Writes a chunk of the image.
    pub(crate) async fn chunk(&self, body: Bytes) -> Result<()> {
        let received = body.len() as u64;
        let chunk: proto::SnapshotChunk = codec::decode(body, "a snapshot chunk")?;
        self.on_transfer(chunk.transfer, received, move |transfer| transfer.write(&chunk)).await
    }

    /// Runs `f` on the current transfer, one call after the other.
    async fn on_transfer<T: Send + 'static>(
        &self,
        id: u64,
        received: u64,
        f: impl FnOnce(&mut Transfer) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let mut current = self.current.lock().await;
        // Cancelling this call ends the transfer but keeps the partial file.
        let mut transfer = current.take_if(|t| t.id == id).ok_or_else(replaced)?;
        let (transfer, result) = blocking(move || {
            let result = f(&mut transfer);
            transfer.used = env::now();
            Ok((transfer, result))
        })
        .await?;
        if let Some(progress) = &mut *self.progress.lock() {
            progress.present_bytes = transfer.present;
            progress.received_bytes += received;
        }
        // Free the space, because the node itself needs it.
        match &result {
            Err(e) if is_local_error(e) => transfer.discard(),
            _ => *current = Some(transfer),
        }
        self.record_error(result)
    }

    /// The image is complete: makes it durable and verifies that it is what was announced.
    pub(crate) async fn end(&self, body: Bytes) -> Result<Received> {
        let end: proto::SnapshotEnd = codec::decode(body, "the end of a snapshot")?;
        let mut current = self.current.lock().await;
        let mut transfer = current.take_if(|t| t.id == end.transfer).ok_or_else(replaced)?;
        blocking(move || {
            // The live file must be closed before it is replaced.
            transfer.local = LocalPages::default();
            if let Err(e) = transfer.verify() {
                if let Err(e) = std::fs::remove_file(&transfer.path) {
                    tracing::warn!(error = %e, "cannot remove a damaged snapshot");
                }
                return Err(e);
            }
            Ok(Received {
                vote: transfer.vote,
                requested: transfer.is_requested.then_some(transfer.id),
                snapshot: Snapshot {
                    meta: transfer.meta,
                    snapshot: SnapshotData::Received(ReadyImage::new(
                        transfer.path,
                        Some(transfer.file_lock),
                    )),
                },
            })
        })
        .await
    }
}

/// Whether the error is caused by this machine and not by the data received.
fn is_local_error(e: &Error) -> bool {
    matches!(e.code(), ErrorCode::StorageFailed | ErrorCode::OutOfResources)
}

fn replaced() -> Error {
    Error::new(ErrorCode::SnapshotReplaced, "this snapshot transfer was replaced by another one")
}

fn installing() -> Error {
    Error::new(ErrorCode::NotReady, "an earlier snapshot is being installed; retry afterwards")
}

/// Opens the file for an image of `length` bytes, and hashes the pages available locally.
fn open_partial(
    dir: &Path,
    path: &Path,
    length: u64,
    page_size: usize,
) -> Result<(File, LocalPages)> {
    let io = |e| storage_failed(path, e);
    let mut file = private::create_file(path, Existing::Keep).map_err(io)?;
    let found = file.metadata().map_err(io)?;
    // Do not discard a partial transfer because of an estimate.
    if found.len() == 0 {
        require_free_bytes(&file, length, 0).map_err(io)?;
    }
    let mut local = LocalPages::default();
    let mut left = found.len().min(length);
    let mut buffer = vec![0; HASH_BUFFER];
    while left >= page_size as u64 {
        let part = usize::try_from(left).map_or(HASH_BUFFER, |n| n.min(HASH_BUFFER));
        let part = &mut buffer[..part - part % page_size];
        file.read_exact(part).map_err(io)?;
        local.partial.extend(part.chunks(page_size).map(page_hash));
        left -= part.len() as u64;
    }
    let copies = dir.parent().map(Database::path_in).into_iter().chain([dir.join(SEED_FILE)]);
    local.copies = copies.filter_map(|copy| OldCopy::open(&copy, page_size)).collect();
    let compared = !local.partial.is_empty() || !local.copies.is_empty();
    file.set_len(if compared { length } else { 0 }).map_err(io)?;
    Ok((file, local))
}

impl Transfer {
    /// Ends the transfer and frees its disk space.
    fn discard(self) {
        if let Err(e) = self.file.set_len(0) {
            tracing::warn!(error = %e, "cannot truncate a failed snapshot");
        }
    }

    /// Puts the pages from `offset` on that this node has into the file, and returns a bit for each
    /// that it lacks.
    fn find(&mut self, offset: u64, hashes: &[u8]) -> Result<Vec<u8>> {
        let count = hashes.len() / size_of::<PageHash>();
        let bytes = (count * self.page_size) as u64;
        let valid = hashes.len().is_multiple_of(size_of::<PageHash>())
            && count <= PAGES_PER_REQUEST
            && offset.is_multiple_of(self.page_size as u64)
            && offset.checked_add(bytes).is_some_and(|end| end <= self.length);
        if !valid {
            return Err(codec::malformed("a snapshot's pages"));
        }
        let mut wanted = vec![0; count.div_ceil(8)];
        let mut at = offset;
        for (i, hash) in hashes.chunks_exact(size_of::<PageHash>()).enumerate() {
            let in_place = usize::try_from(at / self.page_size as u64)
                .ok()
                .and_then(|page| self.local.partial.get(page))
                .is_some_and(|local| local == hash);
            if in_place {
                self.present += self.page_size as u64;
            } else if let Some(page) = self.local_page(hash) {
                self.put(at, &page)?;
            } else {
                wanted[i / 8] |= 1 << (i % 8);
            }
            at += self.page_size as u64;
        }
        Ok(wanted)
    }

    fn local_page(&self, hash: &[u8]) -> Option<Vec<u8>> {
        self.local.copies.iter().find_map(|copy| copy.page(hash, self.page_size))
    }

    fn write(&mut self, chunk: &proto::SnapshotChunk) -> Result<()> {
        let claimed = chunk.data.get(..4).and_then(|b| b.try_into().ok()).map(u32::from_le_bytes);
        if claimed.is_none_or(|n| n as usize > MAX_CHUNK) || !chunk.runs.len().is_multiple_of(2) {
            return Err(codec::malformed("a snapshot chunk"));
        }
        let bytes = lz4_flex::block::decompress_size_prepended(&chunk.data)
            .map_err(|e| codec::malformed("a snapshot chunk").with_source(e))?;
        if crc32c::crc32c(&bytes) != chunk.crc {
            return Err(damaged("was damaged in transit"));
        }
        let mut rest = &bytes[..];
        for run in chunk.runs.chunks_exact(2) {
            let offset = run[0];
            let length = run[1];
            let end = offset.checked_add(length);
            let split = usize::try_from(length).ok().filter(|length| *length <= rest.len());
            let (Some(split), true) = (split, end.is_some_and(|end| end <= self.length)) else {
                return Err(codec::malformed("a snapshot chunk"));
            };
            let (run, later) = rest.split_at(split);
            self.put(offset, run)?;
            rest = later;
        }
        if rest.is_empty() { Ok(()) } else { Err(codec::malformed("a snapshot chunk")) }
    }

    fn put(&mut self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.file
            .seek(SeekFrom::Start(offset))
            .and_then(|_| self.file.write_all(bytes))
            .map_err(|e| storage_failed(&self.path, e))?;
        self.present += bytes.len() as u64;
        Ok(())
    }

    fn verify(&mut self) -> Result<()> {
        self.file.sync_all().map_err(|e| storage_failed(&self.path, e))?;
        if self.present != self.length {
            return Err(damaged("is incomplete"));
        }
        let applied = quorumlite_system::verify_image(&self.path)?;
        let last = applied.position.map(|p| types::log_id(p.term, p.index));
        let stored = codec::stored_membership(
            applied.membership.map(|(p, bytes)| (p.map(|p| types::log_id(p.term, p.index)), bytes)),
        )?;
        if last != self.meta.last_log_id || stored != self.meta.last_membership {
            return Err(damaged("does not match its metadata"));
        }
        Ok(())
    }
}

fn damaged(what: &str) -> Error {
    Error::new(ErrorCode::NotReady, format!("the received snapshot {what}; it will be sent again"))
}
