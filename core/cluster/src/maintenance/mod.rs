//! Background work and operator actions: backups, events, metrics, replica checks, loads, and
//! recovery from stuck commands.

pub(super) mod backups;
pub(super) mod engine_switch;
pub(super) mod load;
pub(super) mod observer;
pub(super) mod replica_check;
pub(super) mod shipper;
pub(super) mod space;
pub(super) mod status;
pub(super) mod void;
pub(super) mod watchdog;
