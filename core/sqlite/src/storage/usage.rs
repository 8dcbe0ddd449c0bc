//! [`Usage`]: how much disk space the database takes and has left.

use std::sync::Arc;

use quorumlite_base::host::disk::Space;
use quorumlite_base::sync::Mutex;
use tokio::sync::Notify;

/// Internal tables need this many bytes of free pages, and a WAL of this size is not truncated.
const NEGLIGIBLE: u64 = 256 << 10;

/// A smaller database gets a ballast only on a nearly full or small disk.
const BALLAST_FROM: u64 = 1 << 20;

const SMALL_DISK: u64 = 256 << 20;

/// A recent measurement, in bytes. It differs between replicas, so no result may depend on it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// `None` if unknown, as for a database in memory.
    pub disk: Option<Space>,
    /// The limit for `used`.
    pub quota: Option<u64>,
    /// All pages, including those that are only in the WAL.
    pub size: u64,
    /// The pages that are not on the free list.
    pub used: u64,
    pub(super) main_file: u64,
    pub(super) wal: u64,
    pub(super) ballast: u64,
    /// A transaction ran out of space, and none has committed since.
    pub(crate) ran_out: bool,
    pub(super) ballast_failed: bool,
}

impl Usage {
    /// The growth of the main file at the next checkpoint.
    fn pending(&self) -> u64 {
        self.size.saturating_sub(self.main_file)
    }

    /// About how many bytes one write may add, keeping room for the log and for deleting data.
    pub fn writable(&self) -> Option<u64> {
        let disk = self.disk?;
        let spare = (disk.free + self.ballast).saturating_sub(self.pending() + disk.reserve());
        let growth = (spare + self.wal).saturating_sub(disk.ballast() + disk.reserve());
        let free_pages = self.size.saturating_sub(self.used + NEGLIGIBLE);
        // New data is briefly in the log, the WAL and the main file at once.
        Some((growth + free_pages).min(spare / 3))
    }

    /// Whether the log should be kept as short as possible.
    pub fn is_low(&self) -> bool {
        self.ran_out
            || self.disk.is_some_and(|disk| disk.free < self.pending() + 2 * disk.ballast())
    }

    /// Whether writes may be refused, so that each commit must be measured.
    pub(crate) fn is_near_limit(&self) -> bool {
        self.is_low() || self.quota.is_some_and(|quota| self.used > quota)
    }

    /// What to tell the operator, if space is running out.
    pub(super) fn warning(&self) -> Option<&'static str> {
        let is_short = |disk: Space| disk.free < (disk.total / 5).min(2 * self.size);
        if self.is_low() || self.disk.is_some_and(is_short) {
            return Some("the disk is nearly full: delete data, or free space on that disk");
        }
        self.quota.filter(|quota| self.used > quota / 5 * 4).map(
            |_| "the database uses over 80% of max_database_bytes: delete data, or raise the limit",
        )
    }

    /// Whether the WAL takes space that the log may need, or its checkpoint needs more than the
    /// ballast of a small disk could provide.
    pub(crate) fn needs_truncation(&self) -> bool {
        self.wal > NEGLIGIBLE
            && self.disk.is_some_and(|disk| {
                disk.free < self.wal + self.pending() + disk.reserve()
                    || disk.total < SMALL_DISK && self.pending() > disk.reserve()
            })
    }

    pub(super) fn needs_ballast(&self) -> bool {
        let is_due = |disk: Space| self.size > BALLAST_FROM || disk.free < SMALL_DISK;
        self.ballast == 0 && !self.ballast_failed && !self.is_low() && self.disk.is_some_and(is_due)
    }

    /// Whether [`Database::maintain_space`](crate::Database::maintain_space) has work to do.
    pub fn needs_maintenance(&self) -> bool {
        self.needs_truncation() || self.needs_ballast()
    }
}

#[derive(Default)]
pub(crate) struct SharedSpace {
    pub usage: Mutex<Usage>,
    pub(super) wake: Arc<Notify>,
}
