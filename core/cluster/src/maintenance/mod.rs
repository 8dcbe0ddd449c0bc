//! Background work and operator actions: backups, webhooks, events, metrics, replica checks, loads,
//! and recovery from stuck commands.

mod backup_check;
mod backup_timeline;
pub(super) mod backup_watch;
mod backup_writer;
pub(super) mod backups;
mod clock_warning;
pub(super) mod engine_switch;
pub(crate) mod fenced_locks;
pub(super) mod load;
pub(super) mod observer;
mod repair;
pub(super) mod replica_check;
mod scrub;
pub(super) mod shipper;
pub(super) mod slow_leader;
pub(super) mod space;
pub(super) mod status;
mod tolerance;
mod verdict;
pub(super) mod void;
pub(super) mod watchdog;
mod webhook_sender;
pub(super) mod webhooks;
