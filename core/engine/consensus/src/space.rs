//! [`SpaceCheck`]: keeps writes out of the log while the voters lack room for them.
//!
//! A replica that runs out of space all the same falls behind until it has some.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::host::disk::Space;
use quorumlite_base::sync::Mutex;
use quorumlite_system::{Database, no_space};

/// Smaller entries and smaller changes of the free space need no new measurement.
const SMALL_BYTES: u64 = 64 << 10;
/// A shortage becomes final after this time, in which the nodes purge their logs.
const PURGE_TIME: Duration = Duration::from_secs(1);
/// A refusal needs numbers from the other voters that are newer than this.
const MAX_AGE: Duration = Duration::from_secs(1);
/// A commit may add this much to a WAL whatever the voters report, so that a `DELETE` can make room.
const UNCHECKED_FRAME_BYTES: u64 = 2 << 20;

/// The disk space that an entry needs besides its place in the log, in bytes.
#[derive(Default, Clone, Copy)]
pub struct Growth {
    /// Of the database file.
    pub file: u64,
    /// Of its WAL. A `VACUUM` adds no page, and may be small in the log, but if a majority cannot
    /// apply it, all databases wait.
    pub wal: u64,
}

impl Growth {
    /// A voter that reports so many writable bytes has room for the frames in the WAL.
    fn writable_for_wal(self) -> u64 {
        // It reports at most a third of its free space and its ballast.
        let largest_ballast = Space { total: u64::MAX, free: 0 }.ballast();
        self.wal.saturating_sub(UNCHECKED_FRAME_BYTES).min((self.wal + largest_ballast) / 3)
    }
}

/// Shared by the appends and the task that asks the other voters for their space.
#[derive(Default)]
pub struct SpaceCheck {
    /// The bytes of admitted entries that are not yet answered.
    in_flight: AtomicU64,
    pub voters: Mutex<VoterSpace>,
}

#[derive(Default)]
pub struct VoterSpace {
    /// The writable bytes of each other voter. An unknown one is assumed to equal this node.
    pub others: Vec<Option<u64>>,
    /// When they were last polled for a waiting write, and this node's writable bytes then.
    pub polled: Option<(Instant, u64)>,
    /// The free bytes that each other voter had at that poll, or 0 if it has not answered.
    pub others_free: Vec<u64>,
    /// The size of the smallest write that waits for a poll.
    pub wanted: Option<u64>,
    /// Since when writes of about this size have not fit.
    shortage: Option<(Instant, u64)>,
}

impl VoterSpace {
    fn fits(&mut self, bytes: u64, own: u64) -> bool {
        let fits = |bytes: u64| own >= bytes && self.majority_has(bytes, own);
        let result = fits(bytes);
        let shortage = self.shortage.filter(|(_, size)| !fits(*size));
        self.shortage = shortage;
        result
    }

    /// Whether this node and a majority have `bytes` free, by a recent poll. That poll then counts
    /// for no other write, since its numbers lack this one.
    fn take_free(&mut self, bytes: u64, own_free: u64) -> bool {
        let is_recent = self.polled.is_some_and(|(at, _)| env::since(at) < MAX_AGE);
        let roomy = self.others_free.iter().filter(|free| **free >= bytes).count() + 1;
        let fits = is_recent && own_free >= bytes && 2 * roomy > self.others_free.len() + 1;
        if fits {
            self.polled = None;
        }
        fits
    }

    pub fn is_shortage_final(&self) -> bool {
        self.shortage.is_some_and(|(since, _)| env::since(since) >= PURGE_TIME)
    }

    fn majority_has(&self, bytes: u64, own: u64) -> bool {
        let all = self.others.iter().map(|other| other.unwrap_or(own)).chain([own]);
        2 * all.filter(|writable| *writable >= bytes).count() > self.others.len() + 1
    }
}

impl SpaceCheck {
    /// Admits an entry of `entry_bytes`. Returns the bytes that count for it until
    /// [`SpaceCheck::answered`].
    ///
    /// # Errors
    /// `SQLITE_FULL` without an index, which the router does not report as final for a request that
    /// it has sent before. It is retryable until the numbers are confirmed.
    pub(crate) fn admit(
        &self,
        database: &Database,
        entry_bytes: u64,
        growth: Growth,
    ) -> Result<u64> {
        let without_wal = growth.file.max(entry_bytes);
        let for_wal = growth.writable_for_wal();
        let bytes = without_wal.max(for_wal);
        if let Some(own) = self.shortage(database, growth.file > 0 || for_wal > 0, bytes) {
            // The writable bytes leave room for deleting data, which a large DELETE may use.
            let fits_in_free_space = for_wal > 0
                && self.shortage(database, growth.file > 0, without_wal).is_none()
                && self.take_free(database, growth.wal + without_wal);
            if !fits_in_free_space {
                return Err(self.refusal(database, bytes, own));
            }
        }
        self.in_flight.fetch_add(bytes, Ordering::Relaxed);
        Ok(bytes)
    }

    /// Returns this node's writable bytes if it or a majority has too few for `bytes`.
    fn shortage(&self, database: &Database, adds_data: bool, bytes: u64) -> Option<u64> {
        let usage = database.usage();
        let needed = bytes + self.in_flight.load(Ordering::Relaxed);
        let fits = |own: u64| self.voters.lock().fits(needed, own);
        // A large DELETE needs room too, in the log.
        if bytes > SMALL_BYTES || !fits(usage.writable().unwrap_or(u64::MAX)) && adds_data {
            let own = database.measure_disk().writable().unwrap_or(u64::MAX);
            return (!fits(own)).then_some(own);
        }
        None
    }

    /// See [`VoterSpace::take_free`]. The log must still have room afterwards.
    fn take_free(&self, database: &Database, bytes: u64) -> bool {
        database.usage().disk.is_some_and(|disk| {
            // A commit in flight counts with as little as a third of its WAL.
            let in_flight = 3 * self.in_flight.load(Ordering::Relaxed);
            let needed = bytes + in_flight + disk.reserve() / 2;
            self.voters.lock().take_free(needed, disk.free)
        })
    }

    /// The bytes that this node and a majority of the voters can write, as last measured.
    pub fn free_bytes(&self, database: &Database) -> Option<u64> {
        let own = database.usage().writable()?;
        let voters = self.voters.lock();
        let candidates = voters.others.iter().flatten().copied().chain([own]);
        candidates.filter(|bytes| *bytes <= own && voters.majority_has(*bytes, own)).max()
    }

    pub(crate) fn answered(&self, bytes: u64) {
        self.in_flight.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn refusal(&self, database: &Database, bytes: u64, own: u64) -> Error {
        let mut voters = self.voters.lock();
        if voters.shortage.is_none_or(|(_, size)| bytes < size / 2) {
            voters.shortage = Some((env::now(), bytes));
        }
        // If this node has gained space by a DELETE, so have the others.
        let is_current = voters.polled.is_some_and(|(at, before)| {
            env::since(at) < MAX_AGE && own.saturating_sub(before) < SMALL_BYTES
        });
        if is_current && voters.is_shortage_final() && !voters.majority_has(bytes, own) {
            return no_space(
                "too few voters have enough disk space for this write. Delete data, or free space \
                 on their disks. If a DELETE fails too, see docs/runbooks/full-disk.md",
            );
        }
        voters.wanted = Some(voters.wanted.map_or(bytes, |wanted| wanted.min(bytes)));
        database.space_task().notify_one();
        Error::of_kind(
            ErrorKind::Unavailable,
            ErrorCode::SQLITE_FULL,
            "the leader is waiting for disk space",
        )
    }
}

/// Refuses an append of `bytes` that could fill a follower's disk: its log would then wait for
/// space, with the purge that frees some queued behind it. Succeeds without yielding.
pub(crate) async fn check_append(database: &Database, bytes: usize) -> Result<()> {
    const ALWAYS_ACCEPTED: usize = 4 << 10;
    database.recheck_refused_append();
    if bytes <= ALWAYS_ACCEPTED || database.admit_append(bytes as u64) {
        return Ok(());
    }
    // The leader resends at once.
    env::sleep(PURGE_TIME / 2).await;
    Err(no_space("this member has no disk space for more log entries"))
}
