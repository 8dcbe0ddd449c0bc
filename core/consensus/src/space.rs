//! [`SpaceCheck`]: keeps writes out of the log while the voters lack room for them.
//!
//! A replica that runs out of space all the same falls behind until it has some.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, ErrorKind, Result};
use quorumlite_base::sync::Mutex;
use quorumlite_system::{Database, no_space};

/// Smaller entries and smaller changes of the free space need no new measurement.
const SMALL_BYTES: u64 = 64 << 10;
/// A shortage becomes final after this time, in which the nodes purge their logs.
const PURGE_TIME: Duration = Duration::from_secs(1);
/// A refusal needs numbers from the other voters that are newer than this.
const MAX_AGE: Duration = Duration::from_secs(1);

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

    pub fn is_shortage_final(&self) -> bool {
        self.shortage.is_some_and(|(since, _)| env::since(since) >= PURGE_TIME)
    }

    fn majority_has(&self, bytes: u64, own: u64) -> bool {
        let all = self.others.iter().map(|other| other.unwrap_or(own)).chain([own]);
        2 * all.filter(|writable| *writable >= bytes).count() > self.others.len() + 1
    }
}

impl SpaceCheck {
    /// Admits a write, and counts its `bytes` until [`SpaceCheck::answered`].
    ///
    /// # Errors
    /// `SQLITE_FULL` without an index, which the router does not report as final for a request that
    /// it has sent before. It is retryable until the numbers are confirmed.
    pub(crate) fn admit(&self, database: &Database, adds_data: bool, bytes: u64) -> Result<()> {
        let usage = database.usage();
        let needed = bytes + self.in_flight.load(Ordering::Relaxed);
        let fits = |own: u64| self.voters.lock().fits(needed, own);
        // A large DELETE needs room too, in the log.
        if bytes > SMALL_BYTES || !fits(usage.writable().unwrap_or(u64::MAX)) && adds_data {
            let own = database.measure_disk().writable().unwrap_or(u64::MAX);
            if !fits(own) {
                return Err(self.refusal(database, bytes, own));
            }
        }
        self.in_flight.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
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
