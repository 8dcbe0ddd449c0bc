//! Locks of the whole cluster, which run out unless they are renewed.
//!
//! [`acquire`] asks and waits for one, [`held`] is what its holder has, [`keeper`] the task that takes, renews and
//! releases it, and [`watch`] tells who holds it. What the log decides is in `sqlite/exec/leases.rs`.

mod acquire;
mod held;
mod keeper;
mod watch;

pub use acquire::LockOptions;
pub(crate) use acquire::{Queues, lock, try_lock};
pub use held::Lock;
pub use watch::LockHolder;
pub(crate) use watch::{lock_holder, next_lock_holder};
