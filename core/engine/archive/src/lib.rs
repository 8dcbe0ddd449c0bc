//! Continuous backup to an object store, and point-in-time recovery.
//!
//! Each **timeline**, the history of one cluster or copied directory, has a folder. It holds
//! **bases** (copies of all databases, including the system database), **segments** of the log, and
//! **markers**, which relate two timelines or say that one is incomplete. There is no manifest: an
//! object's name states the [`Point`]s of the history that it covers. A crash or a deposed leader
//! therefore cannot leave the store inconsistent. A restore follows a base and the segments that
//! connect to it.
//!
//! This crate knows nothing of Raft. `backup/shipper.rs` in the cluster crate decides when objects
//! are written.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]
#![allow(missing_docs, reason = "only what `quorumlite` re-exports is public API")]
#![forbid(unsafe_code)]

mod catalog;
#[cfg(test)]
mod catalog_tests;
pub mod encrypted_file;
mod fetch;
#[cfg(feature = "object-store")]
mod folder;
mod format;
#[cfg(feature = "object-store")]
mod http;
mod io;
mod keys;
#[cfg(all(test, feature = "object-store"))]
mod listing_tests;
mod marker;
mod name;
mod options;
#[cfg(feature = "object-store")]
mod outage;
pub mod proto;
mod replay;
#[cfg(feature = "object-store")]
mod s3;
#[cfg(feature = "object-store")]
mod secrets;
#[cfg_attr(not(feature = "object-store"), path = "no_store.rs")]
mod store;
mod timelines;
mod upload;

pub use catalog::{Catalog, StoredBackup};
pub use fetch::fetch;
pub use fetch::{Restored, Source};
pub use keys::{Keys, fingerprint};
pub use marker::{Marker, Reason, related_id};
pub use name::{Kind, Name, Point, microseconds};
pub use options::{Backups, Restore};
pub use upload::{Archive, StoredKey};
