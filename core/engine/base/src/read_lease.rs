//! [`ReadLease`]: a node's right to answer reads at `acknowledged` without asking the leader.
//!
//! It consists of atomic integers, so it can be placed in memory that several processes map. Such
//! memory outlives the process that holds the lease, which has two consequences:
//!
//! - The holder must [`clear`](ReadLease::clear) the lease before it tells the leader that it gives
//!   it up.
//! - The expiry is a time since boot, so it names the boot to which it belongs.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::env::{self, InjectedBug};
use crate::host::{boot, fork};

/// The expiry of a lease, and the log index that reads must include. All zeros mean no lease.
#[derive(Default)]
#[repr(C)]
pub struct ReadLease {
    /// In nanoseconds of [`ReadLease::now`]; 0 without a lease.
    expiry: AtomicU64,
    boot: AtomicU64,
    /// Never decreases, not even between two leases.
    index: AtomicU64,
    local_reads: AtomicU64,
    remote_reads: AtomicU64,
}

impl ReadLease {
    /// The clock of leases, which also runs while the machine is suspended.
    #[inline]
    pub fn now() -> Duration {
        if InjectedBug::ReadLeaseIgnoresSuspension.is_active() {
            return env::time_since_boot() - env::suspended_time();
        }
        env::time_since_boot()
    }

    /// While the lease is valid, the log index that a read's snapshot must include. Call this after
    /// the read has begun, and take the snapshot afterwards.
    #[inline]
    pub fn index(&self) -> Option<u64> {
        let expiry = Duration::from_nanos(self.expiry.load(Ordering::SeqCst));
        let is_valid = !expiry.is_zero()
            && ReadLease::now() < expiry
            && self.boot.load(Ordering::SeqCst) == this_boot();
        is_valid.then(|| self.index.load(Ordering::SeqCst))
    }

    /// Makes the lease valid until `expiry`, a time of [`ReadLease::now`], for reads that include
    /// the log index `index`.
    pub fn renew(&self, index: u64, expiry: Duration) {
        self.require(index);
        self.expiry.store(expiry.as_nanos() as u64, Ordering::SeqCst);
        // Written last, so that it never validates the expiry of an earlier boot.
        self.boot.store(this_boot(), Ordering::SeqCst);
    }

    /// Makes all later reads include the log index `index`.
    pub fn require(&self, index: u64) {
        self.index.fetch_max(index, Ordering::SeqCst);
    }

    /// The log index that all later reads must include.
    pub fn required(&self) -> u64 {
        self.index.load(Ordering::SeqCst)
    }

    /// Ends the lease.
    pub fn clear(&self) {
        self.expiry.store(0, Ordering::SeqCst);
    }

    /// Forgets everything, when another node takes the memory over.
    pub fn reset(&self) {
        self.clear();
        self.index.store(0, Ordering::SeqCst);
        self.local_reads.store(0, Ordering::Relaxed);
        self.remote_reads.store(0, Ordering::Relaxed);
    }

    /// Counts a read at `acknowledged`. It `is_local` if it used no network.
    #[inline]
    pub fn count_read(&self, is_local: bool) {
        let reads = if is_local { &self.local_reads } else { &self.remote_reads };
        reads.fetch_add(1, Ordering::Relaxed);
    }

    /// The numbers of local and of other reads.
    pub fn reads(&self) -> (u64, u64) {
        (self.local_reads.load(Ordering::Relaxed), self.remote_reads.load(Ordering::Relaxed))
    }
}

/// A hash of the boot ID (FNV-1a), which all builds must compute alike.
fn this_boot() -> u64 {
    static HASH: OnceLock<u64> = OnceLock::new();
    let add = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    *fork::once(&HASH, || boot::id().into_iter().fold(0xcbf2_9ce4_8422_2325, add))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_lease_ends_when_it_expires_or_is_cleared() {
        let lease = ReadLease::default();
        assert_eq!(lease.index(), None);
        lease.renew(7, ReadLease::now());
        assert_eq!(lease.index(), None);
        lease.renew(5, ReadLease::now() + HOUR);
        assert_eq!(lease.index(), Some(7), "the index never decreases");
        lease.clear();
        assert_eq!(lease.index(), None);
    }

    #[test]
    fn a_lease_from_another_boot_is_not_valid() {
        let lease = ReadLease::default();
        lease.renew(7, ReadLease::now() + HOUR);
        lease.boot.fetch_add(1, Ordering::SeqCst);
        assert_eq!(lease.index(), None);
    }
}
