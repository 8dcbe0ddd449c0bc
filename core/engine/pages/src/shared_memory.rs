//! [`SharedMemory`]: what a connection in any process needs to know without asking the node.

use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicI64, AtomicU64};

use arc_swap::ArcSwap;
use memmap2::{MmapMut, MmapRaw};
use quorumlite_base::env;
use quorumlite_base::host::private::{self, Existing};
use quorumlite_base::read_lease::ReadLease;

use crate::error::{Error, Result};
use crate::file::{File, at};
use crate::lock_slot::{LockSlot, OfferState};
use crate::recent_commits::RecentCommits;

pub(crate) const FILE: &str = "quorumlite-shm";
const LOCK_SLOTS: usize = 256;

/// The content of the memory. All zeros are a valid state, in which nothing may be read.
#[repr(C)]
pub struct Shared {
    /// While it is valid, reads at `acknowledged` need not ask the leader.
    pub read_lease: ReadLease,
    owner: AtomicU64,
    applied: AtomicU64,
    /// The highest log index that a handle of the node has written or read, in any process.
    /// `session` reads wait for it. Handles share it because connections to one SQLite file see
    /// each other's commits.
    pub session_index: AtomicU64,
    /// No file has shown a commit beyond this log index.
    pub visible_index: AtomicU64,
    epoch: AtomicU64,
    /// Not 0 once the node has stopped after a failure. Its files then fall behind.
    has_failed: AtomicU64,
    lock_slots: [AtomicU64; LOCK_SLOTS],
    /// How many connections of other processes have a write lock or an offer of one, or wait for a
    /// commit. After a crash, it tells the next owner how many commits to expect.
    pub open_writes: AtomicU64,
    /// How many callers were told that a pending commit has failed, by this owner and earlier ones.
    pub failed_commits: AtomicU64,
    /// The last commits that this owner and earlier ones have queued.
    pub recent_commits: RecentCommits,
    is_dial_out: AtomicU64,
    /// Twice the [`Shared::outbox_version`], plus one while there are pending writes to show.
    outbox: AtomicU64,
    /// The fence of the last instance whose commits had to wait for its files (`run --files`), also
    /// under an earlier owner.
    pub fence_with_files: AtomicI64,
}

/// A [`Shared`] in a file of the data directory.
pub struct SharedMemory {
    map: MmapRaw,
    is_writable: bool,
}

/// A [`SharedMemory`] that can be unmapped while its holder lives on. Windows cannot delete a
/// mapped file, and a closed node may stay in memory until a garbage collector frees it.
pub struct ClosableMemory(ArcSwap<SharedMemory>);

/// Keeps the memory of a [`ClosableMemory`] mapped.
pub type MemoryGuard = arc_swap::Guard<Arc<SharedMemory>>;

impl SharedMemory {
    /// Takes over the memory of the data directory `dir`, and ends all that the last owner allowed.
    /// The session index stays, for the handles that outlive that owner.
    pub fn create(dir: &Path) -> Result<SharedMemory> {
        let path = dir.join(FILE);
        private::create_file(&path, Existing::Keep).map_err(at(&path))?;
        let file = File::open_existing(&path, true)?;
        // A write through the mapping could not report a full disk.
        let length = file.len()?;
        file.write(length, &vec![0; size_of::<Shared>().saturating_sub(length as usize)])?;
        // Every node opens this file, and should fail before it needs a lock for a database.
        file.check_locks()?;
        let memory = SharedMemory::writable(file.map(size_of::<Shared>())?);
        let owner = env::random::u64().map_err(std::io::Error::other).map_err(at(&path))?;
        memory.read_lease.reset();
        memory.applied.store(0, SeqCst);
        memory.has_failed.store(0, SeqCst);
        memory.visible_index.store(0, SeqCst);
        for slot in &memory.lock_slots {
            if OfferState::of(slot.swap(0, SeqCst)) == Some(OfferState::Open) {
                _ = memory.open_writes.try_update(SeqCst, SeqCst, |count| count.checked_sub(1));
            }
        }
        memory.epoch.store(owner, SeqCst);
        memory.owner.store(owner, SeqCst);
        Ok(memory)
    }

    /// Maps the memory of the node in `dir`.
    ///
    /// # Errors
    /// `NotOpen` if no node has created it; `Io`.
    pub fn open(dir: &Path) -> Result<SharedMemory> {
        let file = File::open_existing(&dir.join(FILE), true)?;
        if file.len()? >= size_of::<Shared>() as u64 {
            Ok(SharedMemory::writable(file.map(size_of::<Shared>())?))
        } else {
            Err(Error::NotOpen)
        }
    }

    /// Maps the `file` that the node in `dir` has lent to a guest, which may only read it.
    ///
    /// # Errors
    /// As [`SharedMemory::open`].
    pub fn lent(dir: &Path, file: &std::fs::File) -> Result<SharedMemory> {
        let file = File::lent(&dir.join(FILE), file)?;
        if file.len()? < size_of::<Shared>() as u64 {
            return Err(Error::NotOpen);
        }
        Ok(SharedMemory { map: file.map_read_only(size_of::<Shared>())?, is_writable: false })
    }

    /// Whether this process may change it. Otherwise any attempt crashes the process.
    #[inline]
    pub fn is_writable(&self) -> bool {
        self.is_writable
    }

    fn writable(map: MmapRaw) -> SharedMemory {
        SharedMemory { map, is_writable: true }
    }
}

impl ClosableMemory {
    /// Keeps `memory` mapped until it is closed or dropped.
    pub fn new(memory: SharedMemory) -> ClosableMemory {
        ClosableMemory(ArcSwap::from_pointee(memory))
    }

    /// The memory. This does not block.
    #[inline]
    pub fn get(&self) -> MemoryGuard {
        self.0.load()
    }

    /// Continues with private memory, which allows no read and keeps only the session's position.
    pub fn close(&self) {
        let Ok(private) = MmapMut::map_anon(size_of::<Shared>()) else { return };
        let old = self.get();
        let new = SharedMemory::writable(private.into());
        new.session_index.store(old.session_index.load(SeqCst), SeqCst);
        new.visible_index.store(old.visible_index.load(SeqCst), SeqCst);
        self.0.store(new.into());
    }
}

impl Deref for SharedMemory {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        // SAFETY: the mapping is aligned, large enough and lives as long as `self`. `Shared`
        // consists of atomic integers, so any content is valid and others may change it.
        unsafe { &*self.map.as_ptr().cast() }
    }
}

impl Shared {
    /// A random number that differs for each start of the node.
    pub fn owner(&self) -> u64 {
        self.owner.load(SeqCst)
    }

    /// Whether the node has a read lease, and its files have all that the lease requires. Call this
    /// before taking a snapshot, and compare the [`epoch`](Shared::epoch) afterwards.
    #[inline]
    pub fn is_fresh(&self) -> bool {
        self.read_lease.index().is_some_and(|index| index <= self.applied.load(SeqCst))
    }

    /// See [`Shared::set_applied`].
    pub fn applied(&self) -> u64 {
        self.applied.load(SeqCst)
    }

    /// Says that every file has the log up to `index`, unless the epoch has changed for it.
    pub fn set_applied(&self, index: u64) {
        self.applied.store(index, SeqCst);
    }

    /// Whether the node has stopped after a failure, and has not been opened again.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(SeqCst) != 0
    }

    /// See [`Shared::has_failed`].
    pub fn set_failed(&self) {
        self.has_failed.store(1, SeqCst);
    }

    /// Whether the node is a dial-out replica, which is often offline.
    pub fn is_dial_out(&self) -> bool {
        self.is_dial_out.load(SeqCst) != 0
    }

    /// See [`Shared::is_dial_out`].
    pub fn set_dial_out(&self, is_dial_out: bool) {
        self.is_dial_out.store(is_dial_out.into(), SeqCst);
    }

    /// A number that increases whenever the pending writes of a device change, also from one owner
    /// to the next.
    pub fn outbox_version(&self) -> u64 {
        self.outbox.load(SeqCst) / 2
    }

    /// The [`Shared::outbox_version`], unless reads have no pending write to show. Call this before
    /// taking a snapshot, because a write stops being pending once the files have it.
    #[inline]
    pub fn pending_writes(&self) -> Option<u64> {
        let outbox = self.outbox.load(SeqCst);
        (outbox % 2 == 1).then_some(outbox / 2)
    }

    /// Moves to the next [`Shared::outbox_version`], and returns it.
    pub fn next_outbox_version(&self, has_pending_writes: bool) -> u64 {
        let version = self.outbox_version() + 1;
        self.outbox.store(version.wrapping_mul(2) + u64::from(has_pending_writes), SeqCst);
        version
    }

    /// A number that changes when some file is replaced or falls behind the log. Every connection
    /// must then ask the node for its database again.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch.load(SeqCst)
    }

    pub(crate) fn next_epoch(&self) {
        self.epoch.fetch_add(1, SeqCst);
    }

    /// The slot of the early lock or the offer `number`.
    pub fn lock_slot(&self, number: u64) -> LockSlot<'_> {
        LockSlot { word: &self.lock_slots[number as usize % LOCK_SLOTS], number }
    }
}
