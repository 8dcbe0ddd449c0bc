//! Backups: continuous ones to an object store, and single files on the local disk ([`mod@file`]).
//!
//! While this node leads, `shipper` decides what to upload, and `writer` uploads it to the folder
//! that `timeline` chooses, with the key that `key` chooses. `check` verifies the result, and
//! `prune` deletes what has expired. On the other members, `watch` follows the age of the backups.
//! `sharing` checks that all members see one store, and `opening` refuses a node whose backups cannot
//! work. `service` reports their status. The formats and the stores are in [`quorumlite_archive`],
//! and a restore is part of `bootstrap`.

mod check;
pub mod file;
mod key;
mod opening;
mod prune;
pub(crate) mod service;
mod sharing;
pub(crate) mod shipper;
mod timeline;
pub(crate) mod timeline_file;
pub(crate) mod watch;
mod writer;
