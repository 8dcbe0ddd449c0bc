//! [`Image`]: the file of the system database at one log position, for snapshots and backups.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use quorumlite_base::cancel::Cancel;
use quorumlite_base::error::{Error, ErrorCode, Result};
use quorumlite_base::host::descriptors::open_above;
use quorumlite_base::host::disk::{backup_failed, check_free_space};
use quorumlite_base::host::files;
use quorumlite_base::host::system::FileExt;
use quorumlite_base::sync::Mutex;

use crate::health::Health;
use crate::state::applied::Applied;
use crate::storage::checksums::{self, LOCK_OFFSET, PAGE};
use crate::storage::errors::{damaged, disk_error};

/// The bytes that are read at once from a whole image.
const CHUNK_BYTES: usize = 1 << 20;

/// The system database is not flushed while an image exists, so drop it promptly. If too many
/// changes wait for a flush, the image ends and its reads fail.
#[derive(Clone)]
pub struct Image(Arc<Pinned>);

pub(crate) struct Pinned {
    /// `None` once the image has ended.
    file: Mutex<Option<File>>,
    path: PathBuf,
    len: u64,
    applied: Applied,
    health: Health,
}

impl Image {
    /// In bytes.
    pub const PAGE_SIZE: u32 = PAGE as u32;

    pub(crate) fn open(path: &Path, applied: Applied, health: Health) -> Result<Image> {
        let failed = |e| disk_error("read", path, e);
        let file = open_above(|| File::open(path)).map_err(failed)?;
        let len = file.metadata().map_err(failed)?.len();
        let path = path.to_owned();
        Ok(Image(Arc::new(Pinned { file: Mutex::new(Some(file)), path, len, applied, health })))
    }

    pub(crate) fn downgrade(&self) -> Weak<Pinned> {
        Arc::downgrade(&self.0)
    }

    pub(crate) fn upgrade(pinned: &Weak<Pinned>) -> Option<Image> {
        pinned.upgrade().map(Image)
    }

    /// Waits for a running read, and makes later ones fail.
    pub(crate) fn end(&self) {
        self.0.file.lock().take();
    }

    pub fn applied(&self) -> &Applied {
        &self.0.applied
    }

    /// The size in bytes; a multiple of the page size.
    pub fn len(&self) -> u64 {
        self.0.len
    }

    /// The pages in the `len` bytes from `offset` on, fewer at the end of the image. Both numbers
    /// must be multiples of the page size. Blocks.
    ///
    /// # Errors
    /// `BUSY_LIMIT` if the image has ended; `CORRUPTION_DATABASE` if a page fails its checksum,
    /// which quarantines the replica; disk errors.
    pub fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        let Pinned { file, path, health, .. } = &*self.0;
        let left = usize::try_from(self.len().saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; len.min(left)];
        let file = file.lock();
        let file = file.as_ref().ok_or_else(|| {
            let message = "the system database has changed while it was being copied: try again";
            Error::new(ErrorCode::BusyLimit, message)
        })?;
        for (page, offset) in bytes.chunks_mut(PAGE).zip((offset..).step_by(PAGE)) {
            if offset == LOCK_OFFSET {
                continue;
            }
            file.read_exact_at(page, offset).map_err(|e| disk_error("read", path, e))?;
            if !checksums::is_valid(page, offset) {
                let evidence = format!("the page at byte {offset} fails its checksum");
                health.report_damage(format!("in the system database, {evidence}"));
                return Err(damaged(evidence));
            }
        }
        Ok(bytes)
    }

    /// Reads all pages, and passes them to `each`. Blocks.
    ///
    /// # Errors
    /// Those of [`Image::read`] and `each`; cancellation.
    pub fn scan(&self, cancel: &Cancel, mut each: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        (0..self.len()).step_by(CHUNK_BYTES).try_for_each(|offset| {
            cancel.reason().map_or_else(|| each(&self.read(offset, CHUNK_BYTES)?), Err)
        })
    }

    /// Writes the image to the new file `path`, without a sync. Blocks.
    ///
    /// # Errors
    /// As [`Image::scan`]; `BACKUP_FAILED`.
    pub fn copy_to(&self, path: &Path, cancel: &Cancel) -> Result<()> {
        let failed = |e| backup_failed("write", path, e);
        let mut file = files::create(path).map_err(failed)?;
        self.scan(cancel, |bytes| {
            let has_room = check_free_space(&file, bytes.len() as u64);
            has_room.and_then(|()| file.write_all(bytes)).map_err(failed)
        })
    }
}
