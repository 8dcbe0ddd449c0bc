//! [`RecentCommits`]: the last commits that a node has queued, in memory that outlives its owner.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

const CAPACITY: u64 = 256;

/// A ring buffer. Only the node's owner uses it, and from one thread at a time.
#[repr(C)]
pub struct RecentCommits {
    count: AtomicU64,
    slots: [Slot; CAPACITY as usize],
}

#[repr(C)]
struct Slot {
    base_version: AtomicU64,
    version: AtomicU64,
}

impl RecentCommits {
    /// How many commits have ever been recorded.
    pub fn count(&self) -> u64 {
        self.count.load(SeqCst)
    }

    /// Records a commit that leads from `base_version` to `version`.
    pub fn record(&self, base_version: u64, version: u64) {
        let slot = self.slot(self.count());
        slot.base_version.store(base_version, SeqCst);
        slot.version.store(version, SeqCst);
        self.count.fetch_add(1, SeqCst);
    }

    /// The versions that have built on `base_version` since the [count](Self::count) was `since`,
    /// as far as they are still recorded.
    pub fn successors(&self, base_version: u64, since: u64) -> Vec<u64> {
        // An owner that was killed may have overwritten half of the oldest slot.
        let first = since.max(self.count().saturating_sub(CAPACITY - 1));
        let slots = (first..self.count()).map(|number| self.slot(number));
        // All databases begin with version 0.
        let follows =
            |slot: &&Slot| base_version != 0 && slot.base_version.load(SeqCst) == base_version;
        slots.filter(follows).map(|slot| slot.version.load(SeqCst)).collect()
    }

    fn slot(&self, number: u64) -> &Slot {
        &self.slots[(number % CAPACITY) as usize]
    }
}

#[cfg(test)]
mod tests {
    use crate::SharedMemory;

    #[test]
    fn the_next_owner_finds_only_the_successors_that_were_queued_later() {
        let dir = tempfile::tempdir().unwrap();
        let first = SharedMemory::create(dir.path()).unwrap();
        first.recent_commits.record(1, 2);
        let since = first.recent_commits.count();
        first.recent_commits.record(1, 3);
        first.recent_commits.record(3, 4);

        let next = SharedMemory::create(dir.path()).unwrap();
        assert_eq!(next.recent_commits.successors(1, since), [3]);
        for version in 4..400 {
            next.recent_commits.record(version, version + 1);
        }
        assert!(next.recent_commits.successors(1, since).is_empty());
        assert_eq!(next.recent_commits.successors(300, since), [301]);
    }
}
