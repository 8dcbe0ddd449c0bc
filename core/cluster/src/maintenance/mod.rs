//! Background work and operator actions: backups, events, metrics, replica checks, loads, and
//! recovery from stuck commands.

pub(super) mod backups;
mod load;
pub(super) mod observer;
pub(super) mod peers;
pub(super) mod replica_check;
mod shipper;
pub(super) mod status;
mod void;
pub(super) mod watchdog;
