//! Connects the checksums of the VFS to a [`Database`], and verifies whole files.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorKind, Result};
use quorumlite_base::host::descriptors::open_above;
use quorumlite_base::host::folder::TrackedPath;
use quorumlite_base::host::system::FileExt;
use rusqlite::{Connection, ffi};

use crate::runtime::internal::{self, reload_schema};
use crate::storage::database::{Database, Shared};
use crate::storage::image_file::{main_size, read_file, read_pages, verify_trailers};
use crate::vfs::checksums::Checksums;
use crate::vfs::connection_locks::checksums_of;
use crate::vfs::file_lock::FileLock;
use crate::vfs::page_trailer::{self, PAGE};
use crate::vfs::paths::{Files, disk_error};
use crate::vfs::synced_frames::{SyncedFile, SyncedFrames};
use crate::vfs::wal_frames::page_offset;
use crate::vfs::wal_index::WalState;

/// The pages of each file that one step verifies, and the pause after it: at most 100 MB/s.
const STEP_PAGES: u32 = 256;
const PAUSE: Duration = Duration::from_millis(10);
/// SQLite never writes this page (<https://www.sqlite.org/fileformat2.html#the_lock_byte_page>).
const LOCK_PAGE: u64 = (1 << 30) / PAGE as u64 + 1;

impl Database {
    /// Whether the pages of the main file are verified. They are not in memory, nor in a file that
    /// an older version created.
    pub fn has_checksums(&self) -> bool {
        self.shared.checksums.lock().upgrade().is_some_and(|checksums| checksums.has_trailers())
    }

    /// Slowly reads the main file and the WAL, bypassing SQLite's caches. Blocks the caller, but no
    /// read or write.
    ///
    /// # Errors
    /// `Corruption` (`SQLITE_IOERR_DATA`), which quarantines the replica; `Closed`; cancellation;
    /// disk errors.
    pub fn verify_pages(&self, cancel: &Cancel) -> Result<()> {
        for step in 0.. {
            cancel.reason().map_or(Ok(()), Err)?;
            // Only the holder of this lock changes or replaces the main file.
            let checkpointer = self.shared.checkpointer.lock();
            let conn = checkpointer.connection()?;
            let Some(checksums) = self.shared.checksums.lock().upgrade() else { break };
            if !verify_step(conn, &checksums, step)? {
                break;
            }
            drop((checksums, checkpointer));
            env::block_for(PAUSE);
        }
        Ok(())
    }

    /// Recomputes the checksums in the locked directory `dir` if another SQLite has used its closed
    /// database. Even a reader checkpoints the WAL, without checksums, and deletes it. This also
    /// accepts any damage, so it is only for a node that has no peer to take pages from.
    ///
    /// # Errors
    /// `CONFIG_DATABASE_IN_USE`; disk errors.
    pub fn accept_external_checkpoint(dir: &Path) -> Result<()> {
        let files = Files::in_directory(dir);
        if !files.has_lost_wal() {
            return Ok(());
        }
        drop(FileLock::take(&files.main)?);
        restamp(&files).map_err(|e| disk_error("write", &files.main, e))
    }
}

fn restamp(files: &Files) -> io::Result<()> {
    let file = open_above(|| fs::File::options().read(true).write(true).open(&files.main))?;
    let (mut synced, mut page) = (SyncedFile::open(&files.synced)?, [0; PAGE]);
    for offset in (0..file.metadata()?.len() / PAGE as u64).map(|index| index * PAGE as u64) {
        file.read_exact_at(&mut page, offset)?;
        if offset == 0 && !page_trailer::is_reserved(&page) {
            return synced.clear();
        }
        // Without such a page, the WAL was deleted without a checkpoint, and the record must stay.
        if !page_trailer::is_valid_or_unwritten(&page) {
            synced.clear()?;
            file.write_all_at(&page_trailer::stamped(&page).unwrap_or(page), offset)?;
        }
    }
    tracing::warn!("another program removed the database's WAL: the checksums were recomputed");
    file.sync_all()
}

impl Shared {
    /// Lets mismatches in the files that were just opened, and in no earlier ones, quarantine the
    /// replica.
    pub(crate) fn watch_checksums(&self) {
        let Some(checksums) = checksums_of(&self.files.main) else { return };
        let replaced = std::mem::replace(&mut *self.checksums.lock(), Arc::downgrade(&checksums));
        if let Some(replaced) = replaced.upgrade() {
            replaced.listen(None);
        }
        let health = self.health.clone();
        checksums.listen(Some(Box::new(move |evidence| health.report_damage(evidence))));
    }
}

/// Checks that the first connection has recovered every synced frame, and that no page is missing.
/// `None` in memory.
///
/// # Errors
/// `Corruption` otherwise.
pub(crate) fn check_recovery(conn: &Connection, files: &Files) -> Result<Option<Arc<Checksums>>> {
    let Some(checksums) = checksums_of(&files.main) else { return Ok(None) };
    // The first read opens the WAL.
    reload_schema(conn)?;
    let found = checksums.wal.recovered(WalState::of(conn)?.pending_frames().end);
    let synced = SyncedFrames::read(&files.synced).unwrap_or_default();
    // Valid frames with another salt mean that the record describes an earlier WAL.
    if found.frames < synced.frames && (found.frames == 0 || found.salt == synced.salt) {
        let (wal, found, synced) = (files.wal.display(), found.frames, synced.frames);
        let message = format!("{wal} is damaged: {found} of its {synced} synced frames are valid");
        return Err(Error::new(ErrorKind::Corruption, "CORRUPTION_DATABASE", message));
    }
    let in_wal = checksums.wal.pages(0..found.frames);
    let pages: u32 = internal::with(conn, "PRAGMA page_count", |s| s.query_row([], |r| r.get(0)))?;
    let mut past_end = main_size(conn)? / PAGE as u64 + 1..=pages.into();
    if let Some(page) = past_end.find(|page| *page != LOCK_PAGE && !in_wal.contains(page)) {
        let message = format!("{} is truncated: page {page} is missing", files.main.display());
        return Err(Error::new(ErrorKind::Corruption, "CORRUPTION_DATABASE", message));
    }
    Ok(Some(checksums))
}

/// As [`check_recovery`], and records later syncs. Call this before the first write.
pub(crate) fn track_wal(conn: &Connection, files: &Files) -> Result<()> {
    let Some(checksums) = check_recovery(conn, files)? else { return Ok(()) };
    let wal = TrackedPath::of(&files.wal).map_err(|e| disk_error("find", &files.wal, e))?;
    match SyncedFile::open(&files.synced) {
        Ok(file) => checksums.wal.record_syncs_in(file, wal),
        // A node must open on a full disk, and a missing file claims nothing.
        Err(e) if e.kind() == io::ErrorKind::StorageFull && !files.synced.exists() => {}
        Err(e) => return Err(disk_error("open", &files.synced, e)),
    }
    Ok(())
}

/// Verifies one part of both files, while no checkpoint runs. Returns whether more parts follow.
pub(crate) fn verify_step(conn: &Connection, checksums: &Checksums, step: u32) -> Result<bool> {
    let (first, end) = (step * STEP_PAGES, (step + 1) * STEP_PAGES);
    let pending = WalState::of(conn)?.pending_frames();
    for frame in first..end.min(pending.end) {
        read_file(conn, ffi::SQLITE_FCNTL_JOURNAL_POINTER, page_offset(frame), &mut [0; PAGE])?;
    }
    let pages = if checksums.has_trailers() { main_size(conn)? / PAGE as u64 } else { 0 };
    if u64::from(first) < pages {
        let offset = u64::from(first) * PAGE as u64;
        let mut bytes = vec![0; (pages.min(end.into()) - u64::from(first)) as usize * PAGE];
        read_pages(conn, offset, &mut bytes)?;
        // A crash may tear a page that the next checkpoint writes again.
        let is_pending = |page| checksums.wal.pages(pending.clone()).contains(&page);
        verify_trailers(checksums, offset, &bytes, is_pending)?;
    }
    Ok(u64::from(end) < pages.max(pending.end.into()))
}
