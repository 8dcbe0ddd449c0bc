//! Checksums of the pages in the WAL (<https://www.sqlite.org/fileformat2.html#walformat>).
//!
//! SQLite verifies frames only during recovery. Their pages cannot have trailers, because SQLite
//! computes a frame's checksum before it calls the VFS. So each page's CRC is kept in memory.

use std::collections::BTreeSet;
use std::ffi::c_int;
use std::ops::Range;

use quorumlite_base::host::folder::TrackedPath;
use quorumlite_base::sync::{Mutex, RwLock};
use rusqlite::ffi;

use super::page_trailer::PAGE;
use super::synced_frames::{SyncedFile, SyncedFrames};

const WAL_HEADER: usize = 32;
const FRAME_HEADER: usize = 24;
const FRAME: usize = FRAME_HEADER + PAGE;

/// The offset of the page in `frame`, which counts from 0.
pub(crate) fn page_offset(frame: u32) -> u64 {
    (WAL_HEADER + FRAME_HEADER) as u64 + u64::from(frame) * FRAME as u64
}

/// The frame that contains `offset`, and the offset within it. `None` for the WAL's header.
fn locate(offset: i64) -> Option<(usize, usize)> {
    let at = offset.cast_unsigned().checked_sub(WAL_HEADER as u64)?;
    Some(((at / FRAME as u64) as usize, (at % FRAME as u64) as usize))
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..).and_then(|rest| rest.first_chunk().copied()).unwrap_or([0; N])
}

#[derive(Clone, Copy, Default)]
struct Frame {
    page: u32,
    crc: Option<u32>,
}

/// The WAL since its last restart.
#[derive(Default)]
struct Generation {
    frames: Vec<Frame>,
    /// The frames of complete transactions that are in the file, which a sync would cover.
    committed: SyncedFrames,
}

impl Generation {
    fn frame(&mut self, index: usize) -> &mut Frame {
        self.frames.resize(self.frames.len().max(index + 1), Frame::default());
        &mut self.frames[index]
    }
}

/// What the connections to one WAL share. `synced` is locked first.
#[derive(Default)]
pub(crate) struct WalFrames {
    /// The record, and the WAL that it describes.
    synced: Mutex<Option<(SyncedFile, TrackedPath)>>,
    current: RwLock<Generation>,
}

impl WalFrames {
    /// Records how many frames SQLite has recovered.
    pub(crate) fn recovered(&self, frames: u32) -> SyncedFrames {
        self.current.write().committed.frames = frames;
        self.committed()
    }

    pub(crate) fn record_syncs_in(&self, file: SyncedFile, wal: TrackedPath) {
        *self.synced.lock() = Some((file, wal));
    }

    /// The pages that `frames` hold, counting from 1.
    pub(crate) fn pages(&self, frames: Range<u32>) -> BTreeSet<u64> {
        let current = self.current.read();
        let frames = current.frames.get(frames.start as usize..frames.end as usize);
        frames.unwrap_or_default().iter().map(|frame| frame.page.into()).collect()
    }

    pub(super) fn committed(&self) -> SyncedFrames {
        self.current.read().committed
    }

    /// Call this after a sync, with what was [`WalFrames::committed`] before it.
    pub(super) fn synced(&self, before: SyncedFrames) {
        if let Some((file, wal)) = &mut *self.synced.lock()
            && before.frames > 0
            && before.salt == self.committed().salt
            && wal.check().is_ok()
        {
            file.write(before);
        }
    }

    /// Call this before the WAL's header is overwritten or truncated.
    pub(super) fn restart(&self) -> c_int {
        let mut synced = self.synced.lock();
        if synced.as_mut().is_some_and(|(file, _)| file.clear().is_err()) {
            return ffi::SQLITE_IOERR_FSYNC;
        }
        *self.current.write() = Generation::default();
        ffi::SQLITE_OK
    }
}

/// Follows one connection's reads and writes of the WAL.
#[derive(Default)]
pub(super) struct FrameTracker {
    has_written: bool,
    /// The frame of which only the page is written. SQLite 3.55 writes that first.
    lone_page: Option<usize>,
    /// The frame of which only the header is written, as in 3.54, and whether it commits.
    lone_header: Option<(usize, bool)>,
}

impl FrameTracker {
    /// Call this after a successful write. A complete commit must have reached the file.
    pub(super) fn wrote(&mut self, wal: &WalFrames, bytes: &[u8], offset: i64) {
        self.has_written = true;
        let (lone_page, lone_header) = (self.lone_page.take(), self.lone_header.take());
        let crc = (bytes.len() == PAGE).then(|| crc32c::crc32c(bytes));
        let mut current = wal.current.write();
        let Some((index, within)) = locate(offset) else {
            current.committed.salt = field(bytes, 16);
            return;
        };
        let commits = if within == 0 {
            current.frame(index).page = u32::from_be_bytes(field(bytes, 0));
            // A header has no salt while SQLite still has to rewrite the transaction's checksums.
            let commits =
                field::<4>(bytes, 4) != [0; 4] && field::<8>(bytes, 8) == current.committed.salt;
            self.lone_header = (lone_page != Some(index)).then_some((index, commits));
            commits && self.lone_header.is_none()
        } else {
            current.frame(index).crc = crc;
            self.lone_page = lone_header.is_none_or(|(at, _)| at != index).then_some(index);
            lone_header == Some((index, true))
        };
        if commits {
            current.committed.frames = index as u32 + 1;
        }
    }

    /// Call this after a read. Returns `None` on a mismatch, and else whether `bytes` are page 1.
    pub(super) fn read(&mut self, wal: &WalFrames, bytes: &[u8], offset: i64) -> Option<bool> {
        let (index, page) = match (locate(offset), bytes.len()) {
            (Some((index, FRAME_HEADER)), PAGE) => (index, bytes),
            // SQLite is about to write this frame's header again, with a new checksum.
            (Some((index, 0)), FRAME) if self.has_written => {
                self.lone_page = Some(index);
                (index, &bytes[FRAME_HEADER..])
            }
            // Recovery, in which SQLite verifies the frame itself.
            (Some((index, 0)), FRAME) => {
                let page = u32::from_be_bytes(field(bytes, 0));
                let crc = Some(crc32c::crc32c(&bytes[FRAME_HEADER..]));
                *wal.current.write().frame(index) = Frame { page, crc };
                return Some(false);
            }
            (None, WAL_HEADER) => {
                wal.current.write().committed.salt = field(bytes, 16);
                return Some(false);
            }
            _ => return Some(false),
        };
        let crc = crc32c::crc32c(page);
        let current = wal.current.read();
        let frame = current.frames.get(index).copied().unwrap_or_default();
        // The writer may still buffer an uncommitted frame, which a scan reaches after a restart.
        let is_written = self.has_written || index < current.committed.frames as usize;
        match frame.crc {
            Some(expected) if expected == crc => Some(frame.page == 1 && bytes.len() == PAGE),
            Some(_) if is_written => None,
            _ => Some(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_counts_once_it_is_complete_in_either_write_order() {
        let (header, page) = ((&[7; FRAME_HEADER][..], 32), (&[1; PAGE][..], 56));
        for [first, second] in [[header, page], [page, header]] {
            let (wal, mut writer) = (WalFrames::default(), FrameTracker::default());
            writer.wrote(&wal, &[7; WAL_HEADER], 0);
            writer.wrote(&wal, first.0, first.1);
            assert_eq!(wal.committed().frames, 0);
            writer.wrote(&wal, second.0, second.1);
            assert_eq!(wal.committed().frames, 1);
            assert!(FrameTracker::default().read(&wal, &[1; PAGE], 56).is_some());
            assert!(FrameTracker::default().read(&wal, &[2; PAGE], 56).is_none());
        }
    }
}
