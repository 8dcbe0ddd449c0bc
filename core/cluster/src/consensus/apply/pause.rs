//! [`Pause`]: when the apply thread tries again after a recoverable error.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorumlite_base::env;
use quorumlite_base::env::InjectedBug;
use quorumlite_sqlite::{CommandResult, Database, no_space};

/// How often a paused apply thread checks whether it can continue.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An entry that did not fit is retried when this many more bytes are free.
const FREED_BYTES: u64 = 1 << 20;
/// Free space does not show everything, such as the end of a read that pinned the WAL. So the entry
/// is also retried after this time, plus a multiple of the time that the attempt took.
const RETRY_DELAY: Duration = Duration::from_secs(1);
const RETRY_FACTOR: u32 = 10;
/// The most entries that are remembered as not having fit.
const MAX_REMEMBERED: usize = 1024;

#[derive(Default)]
pub(crate) struct Pause {
    /// The next attempt waits for this time, or for this many free bytes.
    until: Option<(Instant, u64)>,
    /// Entries up to this index are applied one at a time, to find the one that does not fit.
    pub(super) alone_upto: u64,
    /// The entry for which space was last reclaimed.
    reclaimed_for: Option<u64>,
    did_not_fit: BTreeSet<u64>,
    /// The index of the last installed image. Raft may still deliver the entries up to it.
    pub(super) image_index: Option<u64>,
}

impl Pause {
    /// Whether entries must be deferred now. `full_at` stays set during a retry.
    pub(super) fn is_active(&self, database: &Database) -> bool {
        let condition = database.health().get();
        condition.damage.is_some()
            || condition.skips_backlog
            || condition.full_at.is_some() && InjectedBug::NeverResume.is_active()
            || self.until.is_some_and(|(time, free)| {
                env::now() < time
                    && database.measure_disk().disk.is_none_or(|disk| disk.free < free)
            })
    }

    pub(super) fn retry_now(&mut self) {
        self.until = None;
    }

    pub(super) fn retry_soon(&mut self) {
        self.until = Some((env::now() + POLL_INTERVAL, u64::MAX));
    }

    /// Reclaims space after the entries `first..=last` ran out of it. Returns true if `first` had
    /// all available space to itself. Otherwise it is retried at once.
    pub(super) fn ran_out(
        &mut self,
        database: &Database,
        (first, last): (u64, u64),
        took: Duration,
    ) -> bool {
        let free = database.reclaim_space().disk.map_or(0, |disk| disk.free);
        self.alone_upto = self.alone_upto.max(last);
        let is_full = self.reclaimed_for.replace(first) == Some(first);
        let time = env::now() + RETRY_DELAY + took * RETRY_FACTOR;
        self.until = is_full.then_some((time, free.saturating_add(FREED_BYTES)));
        if is_full && self.did_not_fit.insert(first) {
            tracing::warn!(
                index = first,
                "the disk is full, so this node has paused applying the log: free disk space"
            );
            if self.did_not_fit.len() > MAX_REMEMBERED {
                self.did_not_fit.pop_first();
            }
        }
        is_full
    }

    /// Records that the database has advanced.
    pub(super) fn end(&mut self, database: &Database) {
        self.until = None;
        if self.reclaimed_for.take().is_some() {
            database.health().update(|condition| condition.full_at = None);
        }
    }

    /// Gives callers the reason for a void. The stored result is the same on all nodes.
    pub(super) fn explain(&self, results: &mut [CommandResult]) {
        for error in results.iter_mut().filter_map(|result| result.as_mut().err()) {
            if let code @ ("COMMAND_VOIDED" | "OUTBOX_ORDER") = error.code()
                && let Some(index) = error.index().filter(|i| self.did_not_fit.contains(i))
            {
                let reason = "no node had room for this write, or for another in its log entry, so \
                              it was not applied. Change fewer rows at once, delete data, or free \
                              space on the disks";
                // Without an index, a write from an outbox stays pending.
                *error = match code {
                    "OUTBOX_ORDER" => no_space(reason),
                    _ => no_space(reason).with_index(index),
                };
            }
        }
    }
}
