//! Background work: backups, webhooks, events, metrics, disk space and repairs.

mod backup_check;
mod backup_key;
mod backup_timeline;
pub(super) mod backup_watch;
mod backup_writer;
pub(super) mod backups;
mod clock_warning;
pub(crate) mod fenced_locks;
pub(crate) mod network_check;
pub(super) mod observer;
pub(super) mod repair;
pub(super) mod shipper;
pub(super) mod slow_leader;
pub(super) mod space;
pub(super) mod status;
mod tolerance;
mod webhook_sender;
pub(super) mod webhooks;
