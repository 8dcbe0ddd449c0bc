//! [`Background`]: flushes a checkpoint's writes in small chunks. One large sync would delay the
//! Raft log's syncs, and with them every write.

use std::ffi::c_int;
use std::fs::File;
use std::io;

use quorumlite_base::host::write_back::PacedWriteBack;
use rusqlite::ffi;

use crate::runtime::context;
use crate::runtime::context::Scoped;

/// Paces this thread's writes and syncs until dropped.
pub(crate) struct Background {
    _scope: Scoped<Option<PacedWriteBack>>,
}

impl Background {
    pub(crate) fn begin() -> Background {
        Background { _scope: context::scoped(|c| &c.write_pacing, Some(PacedWriteBack::begin())) }
    }
}

/// Call after each write to the database file. Returns an SQLite result code.
pub(super) fn after_write(file: &File, length: usize) -> c_int {
    let Some(mut paced) = context::with(|c| c.write_pacing.get()) else { return ffi::SQLITE_OK };
    let is_due = paced.wrote(length as u64);
    context::with(|c| c.write_pacing.set(Some(paced)));
    if is_due { code(PacedWriteBack::send_all(file)) } else { ffi::SQLITE_OK }
}

/// Call before the write-ahead log is synced. Returns an SQLite result code.
pub(super) fn before_sync(file: &File) -> c_int {
    let Some(paced) = context::with(|c| c.write_pacing.get()) else { return ffi::SQLITE_OK };
    code(file.metadata().and_then(|metadata| paced.send_range(file, metadata.len())))
}

/// A failed write-back counts as a failed sync, because the sync would not report it again.
fn code(result: io::Result<()>) -> c_int {
    match result {
        Ok(()) => ffi::SQLITE_OK,
        Err(_) => ffi::SQLITE_IOERR_FSYNC,
    }
}
