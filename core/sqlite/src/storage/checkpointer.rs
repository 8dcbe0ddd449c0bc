//! [`Checkpointer`]: the connection that runs checkpoints and syncs.

use std::ffi::c_int;
use std::path::Path;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicI32};

use quorumlite_base::error::{Error, Result};
use rusqlite::{Connection, ffi};

use crate::exec::connection;
use crate::runtime::internal::sqlite_io_error;

/// The result of a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CheckpointOutcome {
    /// Frames (pages) in the write-ahead log.
    pub wal_frames: u32,
    /// Frames already copied to the main file.
    pub checkpointed_frames: u32,
    /// Whether all earlier commits are durable in the main file. Long reads and images prevent it.
    pub complete: bool,
}

/// What the writer records for scheduling checkpoints.
#[derive(Default)]
pub(crate) struct CheckpointHints {
    /// Even a small WAL is checkpointed when idle, because that shrinks the file or erases data.
    pub when_idle: AtomicBool,
    /// The writer's count of written pages at which it next looks at the WAL's size.
    pub next_check: AtomicI32,
}

/// Owns the connection that makes checkpoints.
pub(crate) struct Checkpointer {
    conn: Option<Connection>,
}

/// The checkpoint mode (<https://www.sqlite.org/c3ref/wal_checkpoint_v2.html>).
#[derive(Clone, Copy)]
pub(crate) enum Mode {
    /// Only reports the counts.
    Noop,
    /// Copies as much as it can without waiting.
    Passive,
    /// Copies everything so that the next transaction restarts the WAL, or fails.
    Restart,
    /// As `Restart`, and truncates the file.
    Truncate,
}

impl Checkpointer {
    pub(crate) fn open(path: &Path) -> Result<Checkpointer> {
        let conn = connection::open_checkpointer(path)?;
        Ok(Checkpointer { conn: Some(conn) })
    }

    pub(crate) fn close(&mut self) {
        self.conn = None;
    }

    /// # Errors
    /// `Closed` after [`Checkpointer::close`].
    pub(crate) fn check_open(&self) -> Result<()> {
        self.connection().map(|_| ())
    }

    pub(crate) fn connection(&self) -> Result<&Connection> {
        self.conn.as_ref().ok_or_else(Error::closed)
    }

    /// Returns `None` on `SQLITE_BUSY`.
    pub(crate) fn run(&self, mode: Mode) -> Result<Option<CheckpointOutcome>> {
        let mode = match mode {
            Mode::Noop => ffi::SQLITE_CHECKPOINT_NOOP,
            Mode::Passive => ffi::SQLITE_CHECKPOINT_PASSIVE,
            Mode::Restart => ffi::SQLITE_CHECKPOINT_RESTART,
            Mode::Truncate => ffi::SQLITE_CHECKPOINT_TRUNCATE,
        };
        let (mut frames, mut done): (c_int, c_int) = (-1, -1);
        // SAFETY: the handle is open and guarded by the checkpointer's mutex; the name is a C
        // string.
        let rc = unsafe {
            ffi::sqlite3_wal_checkpoint_v2(
                self.connection()?.handle(),
                c"main".as_ptr(),
                mode,
                &mut frames,
                &mut done,
            )
        };
        match rc & 0xff {
            ffi::SQLITE_OK => Ok(Some(CheckpointOutcome {
                wal_frames: u32::try_from(frames).unwrap_or(0),
                checkpointed_frames: u32::try_from(done).unwrap_or(0),
                complete: frames >= 0 && frames == done,
            })),
            ffi::SQLITE_BUSY => Ok(None),
            _ => Err(sqlite_io_error("a checkpoint failed", rc)),
        }
    }
}

/// Syncs the WAL (`SQLITE_FCNTL_JOURNAL_POINTER`) or the main file (`SQLITE_FCNTL_FILE_POINTER`).
pub(crate) fn sync(conn: &Connection, pointer: c_int) -> Result<()> {
    let mut file: *mut ffi::sqlite3_file = ptr::null_mut();
    // SAFETY: the handle is open and exclusive to this thread. Both operations store a
    // `sqlite3_file*`, which stays open at least until the connection's next use.
    let rc = unsafe {
        let rc = ffi::sqlite3_file_control(
            conn.handle(),
            c"main".as_ptr(),
            pointer,
            (&raw mut file).cast(),
        );
        if rc == ffi::SQLITE_OK && !file.is_null() && !(*file).pMethods.is_null() {
            match (*(*file).pMethods).xSync {
                Some(sync) => sync(file, ffi::SQLITE_SYNC_FULL),
                None => ffi::SQLITE_MISUSE,
            }
        } else {
            ffi::SQLITE_MISUSE
        }
    };
    if rc == ffi::SQLITE_OK {
        Ok(())
    } else {
        Err(sqlite_io_error("syncing the database files", rc))
    }
}
