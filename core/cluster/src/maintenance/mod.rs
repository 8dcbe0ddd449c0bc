//! What a node notices by itself, tells, and mends: how the others are, what holds up the cluster, where replicas differ.

pub(super) mod backups;
mod load;
pub(super) mod observer;
pub(super) mod peers;
pub(super) mod replica_check;
mod shipper;
pub(super) mod status;
mod void;
pub(super) mod watchdog;
