//! [`GrowthLimit`]: reports a full disk to SQLite while the Raft log and checkpoints still have
//! room. Without them a node could neither void the failed write nor delete data.

use std::ffi::{CStr, c_int};
use std::path::PathBuf;

use quorumlite_base::host::disk::Space;
use quorumlite_base::host::files;
use rusqlite::ffi;

use super::file::{File, InnerFile};
use super::{new_files, temporary};

/// The bytes by which a file may grow between two queries of the free space.
const STEP: u64 = 1 << 20;
/// A file may always reach this size, so that small transactions can use the reserve.
const UNCHECKED: u64 = 256 << 10;
/// See <https://www.sqlite.org/fileformat2.html#walformat>.
const WAL_HEADER: usize = 32;
const FRAME_HEADER: usize = 24;

/// Limits one WAL or temporary file. All sizes are in bytes.
#[derive(Default)]
pub(super) struct GrowthLimit {
    /// The main file of a WAL, or the folder of a temporary file.
    path: PathBuf,
    is_wal: bool,
    page_size: u64,
    /// The size of the database after the last commit.
    database: u64,
    /// The sizes up to which this file and the database need no further query.
    allowed_file: u64,
    allowed_database: u64,
}

impl GrowthLimit {
    /// The limit for a file that SQLite is opening, if it needs one.
    pub(super) fn of(name: Option<&CStr>, flags: c_int) -> Option<GrowthLimit> {
        let is_wal = flags & ffi::SQLITE_OPEN_WAL != 0;
        let path = match name {
            None => temporary::folder()?,
            Some(name) if is_wal => new_files::path(name)?.to_str()?.strip_suffix("-wal")?.into(),
            Some(_) => return None,
        };
        Some(GrowthLimit { path, is_wal, ..GrowthLimit::default() })
    }

    /// Whether SQLite may write `bytes` to `file`.
    pub(super) fn allows(&mut self, file: &mut InnerFile, bytes: &[u8], offset: i64) -> bool {
        let end = offset.unsigned_abs() + bytes.len() as u64;
        let mut database = self.database;
        match bytes.len() {
            _ if !self.is_wal => {}
            // The WAL restarts, and another connection may have truncated both files.
            WAL_HEADER => (self.allowed_file, self.allowed_database) = (0, 0),
            FRAME_HEADER => match u32::from_be_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]) {
                0 => {}
                pages => database = u64::from(pages) * self.page_size,
            },
            page_size => self.page_size = page_size as u64,
        }
        let fits = end <= self.allowed_file && database <= self.allowed_database
            || self.query(file, end, database);
        if fits {
            self.database = database;
        }
        fits
    }

    fn query(&mut self, file: &mut InnerFile, end: u64, database: u64) -> bool {
        let mut len = 0;
        file.size(&mut len);
        let len = len.unsigned_abs();
        let spare = Space::at(&self.path).map_or(Some(u64::MAX), |space| {
            let checkpoint = database.saturating_sub(files::len(&self.path).unwrap_or(0));
            let needed = checkpoint + end.saturating_sub(len.max(UNCHECKED));
            let reserve = space.reserve() / if end <= UNCHECKED { 2 } else { 1 };
            space.free.saturating_sub(reserve).checked_sub(needed)
        });
        let Some(spare) = spare else { return false };
        let step = STEP.min(spare / 2);
        (self.allowed_file, self.allowed_database) = (len.max(end + step), database + step);
        true
    }
}
