//! Cluster-wide locks, held as leases that expire unless renewed.
//!
//! [`acquire`] waits for a lock, [`held`] is the holder's handle, [`keeper`] renews it, and
//! [`watch`] reports the holder. The replicated state is in [`quorumlite_system::leases`].

mod acquire;
mod held;
mod keeper;
mod watch;

pub use acquire::LockOptions;
pub(crate) use acquire::{MAX_TTL, Queues, lock, release_abandoned, try_lock, wait_until_free};
pub use held::Lock;
pub use watch::LockHolder;
pub(crate) use watch::{lock_holder, next_lock_holder};
