//! [`IndexUser`]: the shared WAL index and its locks (<https://www.sqlite.org/walformat.html>,
//! section 2). Its content is opaque here.

use std::ffi::c_void;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorumlite_base::sync::Mutex;
use rusqlite::ffi;

const LOCKS: usize = ffi::SQLITE_SHM_NLOCK as usize;

/// The WAL index of one database.
#[derive(Default)]
pub(super) struct Index {
    /// SQLite writes through pointers into these, so none moves or is freed while there is a user.
    regions: Vec<Box<[AtomicU64]>>,
    users: usize,
    /// Per lock: the number of holders, and whether it is exclusive.
    holders: [u32; LOCKS],
    exclusive: [bool; LOCKS],
}

/// One connection's use of an index. Dropping it releases its locks. The last user also clears the
/// index, and the next one rebuilds it from the WAL, which may have been replaced.
pub(super) struct IndexUser {
    index: Arc<Mutex<Index>>,
    held: [bool; LOCKS],
}

impl IndexUser {
    pub(super) fn new(index: Arc<Mutex<Index>>) -> IndexUser {
        index.lock().users += 1;
        IndexUser { index, held: [false; LOCKS] }
    }

    /// A region's address. A missing one is created with `bytes` zeros if `extend`, or is null.
    pub(super) fn region(&self, number: usize, bytes: usize, extend: bool) -> *mut c_void {
        let mut index = self.index.lock();
        while extend && index.regions.len() <= number {
            index.regions.push((0..bytes.div_ceil(8)).map(|_| AtomicU64::new(0)).collect());
        }
        index.regions.get(number).map_or(std::ptr::null_mut(), |at| at.as_ptr().cast_mut().cast())
    }

    /// Takes all of `locks` or none. Returns false on a conflict.
    pub(super) fn lock(&mut self, locks: Range<usize>, exclusive: bool) -> bool {
        let locks = locks.start..locks.end.min(LOCKS);
        let mut index = self.index.lock();
        let is_taken = |lock: usize| {
            let by_others = index.holders[lock] > u32::from(self.held[lock]);
            by_others && (exclusive || index.exclusive[lock])
        };
        if locks.clone().any(is_taken) {
            return false;
        }
        for lock in locks {
            index.holders[lock] += u32::from(!self.held[lock]);
            index.exclusive[lock] |= exclusive;
            self.held[lock] = true;
        }
        true
    }

    /// Releases those of `locks` that this user holds.
    pub(super) fn unlock(&mut self, locks: Range<usize>) {
        let mut index = self.index.lock();
        for lock in locks.start..locks.end.min(LOCKS) {
            if std::mem::take(&mut self.held[lock]) {
                index.holders[lock] -= 1;
                index.exclusive[lock] = false;
            }
        }
    }
}

impl Drop for IndexUser {
    fn drop(&mut self) {
        self.unlock(0..LOCKS);
        let mut index = self.index.lock();
        index.users -= 1;
        if index.users == 0 {
            index.regions.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_and_exclusive_locks_are_taken_atomically() {
        let index = Arc::<Mutex<Index>>::default();
        let [mut a, mut b, mut c] = [(); 3].map(|()| IndexUser::new(index.clone()));
        assert!(a.lock(4..5, false) && b.lock(4..5, false));
        assert!(!c.lock(3..8, true) && !a.lock(4..5, true));
        assert!(a.lock(3..4, true), "c has taken none");
        c.unlock(3..4);
        assert!(!b.lock(3..4, false), "it was not for c to give back");
        b.unlock(4..5);
        assert!(!c.lock(4..5, true), "a still reads");
        drop(a);
        assert!(c.lock(3..8, true) && !b.lock(7..8, false));
    }

    #[test]
    fn the_last_user_clears_the_index() {
        let index = Arc::<Mutex<Index>>::default();
        let [a, b] = [(); 2].map(|()| IndexUser::new(index.clone()));
        assert!(a.region(0, 64, false).is_null());
        let region = a.region(0, 64, true);
        drop(a);
        assert_eq!(b.region(0, 64, false), region);
        drop(b);
        assert!(IndexUser::new(index).region(0, 64, false).is_null());
    }
}
