//! [`Checksums`]: what the connections to one database on disk share to verify its pages.

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering};

use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

use super::file::{File, InnerFile};
use super::page_trailer::{self, PAGE};
use super::wal_frames::WalFrames;
use crate::runtime::context;

/// Receives the description of a mismatch.
pub(crate) type Listener = Box<dyn Fn(String) + Send>;

#[derive(Default)]
pub(crate) struct Checksums {
    is_detected: AtomicBool,
    has_trailers: AtomicBool,
    /// The file is, or was, the database of an open node.
    is_live: AtomicBool,
    /// The listener, and a mismatch that was found without one.
    reports: Mutex<(Option<Listener>, Option<String>)>,
    pub(crate) wal: WalFrames,
}

impl Checksums {
    /// Reads the format when the first connection opens the main file. False if the read fails.
    pub(super) fn detect(&self, main: &mut InnerFile) -> bool {
        if self.is_detected.swap(true, Ordering::AcqRel) {
            return true;
        }
        let mut first = [0; PAGE];
        let has_trailers = match main.read(&mut first, 0) {
            ffi::SQLITE_OK => page_trailer::is_expected(&first),
            ffi::SQLITE_IOERR_SHORT_READ => context::with(|c| c.stamps_new_files.get()),
            _ => return false,
        };
        self.has_trailers.store(has_trailers, Ordering::Release);
        true
    }

    /// Takes the format from a sound copy of page 1. The file's own may be missing or torn.
    pub(super) fn see_first_page(&self, page: &[u8]) {
        if !self.is_live.load(Ordering::Acquire) {
            self.has_trailers.store(page_trailer::is_reserved(page), Ordering::Release);
        }
    }

    pub(crate) fn has_trailers(&self) -> bool {
        self.has_trailers.load(Ordering::Acquire)
    }

    /// What to write to the main file instead of `bytes`, if that differs.
    pub(super) fn stamp(&self, bytes: &[u8], offset: i64) -> Option<[u8; PAGE]> {
        if offset == 0 {
            self.see_first_page(bytes);
        }
        if self.has_trailers() { page_trailer::stamped(bytes) } else { None }
    }

    /// Whether SQLite may use `bytes`, which it has read from the main file.
    ///
    /// SQLite reads past the end for a page that it has only just allocated, for example when
    /// `auto_vacuum` makes room for a root page. A truncated file is detected when it is opened.
    pub(super) fn accepts(&self, bytes: &[u8], is_past_end: bool) -> bool {
        // SQLite also reads parts of the header, but relies only on the whole of page 1.
        if bytes.len() < 512 || !self.has_trailers() || context::with(|c| c.raw_reads.get()) {
            true
        } else if self.is_live.load(Ordering::Acquire) && !is_past_end {
            // SQLite skips no free page in WAL mode or with `secure_delete`, and replicas are
            // written in no other way. Zeros would otherwise pass for the end of a long value.
            page_trailer::is_valid(bytes)
        } else {
            page_trailer::is_valid_or_unwritten(bytes)
        }
    }

    /// Reports a mismatch in `file`, and returns its result code.
    pub(crate) fn mismatch(&self, file: &str, offset: u64) -> c_int {
        self.report(format!("the page at byte {offset} of the {file} fails its checksum"));
        ffi::SQLITE_IOERR_DATA
    }

    pub(crate) fn report(&self, evidence: String) {
        match &mut *self.reports.lock() {
            (Some(listener), _) => listener(evidence),
            (None, unreported) => *unreported = Some(evidence),
        }
    }

    /// Replaces the listener. It also receives an earlier mismatch, which SQLite may have ignored.
    pub(crate) fn listen(&self, listener: Option<Listener>) {
        self.is_live.store(true, Ordering::Release);
        let (_, unreported) = std::mem::replace(&mut *self.reports.lock(), (listener, None));
        if let Some(evidence) = unreported {
            self.report(evidence);
        }
    }
}
