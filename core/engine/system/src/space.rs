//! [`Usage`]: how much disk space the node has left, and the ballast that it keeps for a full disk.

use quorumlite_base::error::{Error, ErrorCode, ErrorKind};
use quorumlite_base::host::disk::Space;

/// Smaller databases get a ballast only on a nearly full disk.
const BALLAST_FROM: u64 = 1 << 20;
const SMALL_DISK: u64 = 256 << 20;

/// A recent measurement, in bytes. It differs between replicas, so no result may depend on it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// The size and free space of the data directory's file system, if they are known.
    pub disk: Option<Space>,
    /// The size of all databases.
    pub size: u64,
    pub(crate) ballast: u64,
    /// A flush ran out of space, and none has succeeded since.
    pub(crate) ran_out: bool,
    pub(crate) ballast_failed: bool,
}

impl Usage {
    /// About how many bytes one write may add, keeping room for the log and for deleting data.
    pub fn writable(&self) -> Option<u64> {
        let disk = self.disk?;
        let spare = (disk.free + self.ballast).saturating_sub(disk.reserve());
        // New data is briefly in the log, the WAL and the database file at once.
        Some(spare.saturating_sub(disk.ballast() + disk.reserve()).min(spare / 3))
    }

    /// Whether the log should be kept as short as possible.
    pub fn is_low(&self) -> bool {
        self.ran_out || self.disk.is_some_and(|disk| disk.free < 2 * disk.ballast())
    }

    /// Whether the operator should free space.
    pub(crate) fn is_short(&self) -> bool {
        self.is_low()
            || self.disk.is_some_and(|disk| disk.free < (disk.total / 5).min(2 * self.size))
    }

    pub fn needs_ballast(&self) -> bool {
        let is_due = |disk: Space| self.size > BALLAST_FROM || disk.free < SMALL_DISK;
        self.ballast == 0 && !self.ballast_failed && !self.is_low() && self.disk.is_some_and(is_due)
    }
}

/// The error for a write that was not applied for lack of space.
pub fn no_space(reason: &str) -> Error {
    Error::of_kind(
        ErrorKind::Sql,
        ErrorCode::SQLITE_FULL,
        format!("database or disk is full: {reason}"),
    )
    .with_sqlite_code(rusqlite::ffi::SQLITE_FULL)
}
