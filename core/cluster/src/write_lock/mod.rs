//! The write lock of each database.

pub(crate) mod deferrals;
pub(crate) mod inherited;
pub(crate) mod lease_table;
pub(crate) mod leases;
pub(crate) mod lock_delays;
pub(crate) mod locks;
