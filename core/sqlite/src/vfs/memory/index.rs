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
    /// SQLite keeps pointers into them, and writes through these: none moves or goes while there is a user.
    regions: Vec<Box<[AtomicU64]>>,
    users: usize,
    /// For each lock how many hold it, and whether that is one who excludes all others.
    holders: [u32; LOCKS],
    exclusive: [bool; LOCKS],
}

/// What one connection has of an index. Its locks go with it, and the content with the last one: the next connection
/// makes that again from the log, which may be another one by then.
pub(super) struct IndexUser {
    index: Arc<Mutex<Index>>,
    held: [bool; LOCKS],
}

impl IndexUser {
    pub(super) fn new(index: Arc<Mutex<Index>>) -> IndexUser {
        index.lock().users += 1;
        IndexUser { index, held: [false; LOCKS] }
    }

    /// Where the region of this number lies. One that is missing is made, of `bytes` zeros, if it is to `extend`; else
    /// this is null.
    pub(super) fn region(&self, number: usize, bytes: usize, extend: bool) -> *mut c_void {
        let mut index = self.index.lock();
        while extend && index.regions.len() <= number {
            index.regions.push((0..bytes.div_ceil(8)).map(|_| AtomicU64::new(0)).collect());
        }
        index.regions.get(number).map_or(std::ptr::null_mut(), |at| at.as_ptr().cast_mut().cast())
    }

    /// Takes all of `locks`, or none: false if others are in the way.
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

    /// Gives back those of `locks` that it holds.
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
    fn locks_are_shared_or_exclude_and_are_taken_all_or_none() {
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
    fn the_content_goes_with_the_last_user() {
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
