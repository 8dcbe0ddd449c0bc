//! Continuous backup to an object store, and point-in-time recovery.
//!
//! Each **timeline**, the history of one cluster or copied directory, has a folder. It holds
//! **bases** (a replica's database with its internal tables, and any that are replicated as pages), **segments** of the log, and
//! **markers**. There is no manifest: an object's name states the [`Point`]s of the history that it
//! covers. A crash or a deposed leader therefore cannot leave the store inconsistent. A restore
//! follows a base and the segments that connect to it.
//!
//! `maintenance/shipper.rs` decides when objects are written.

mod catalog;
#[cfg(test)]
mod catalog_tests;
mod fetch;
#[cfg(feature = "object-store")]
mod folder;
mod format;
#[cfg(feature = "object-store")]
mod http;
mod io;
mod marker;
mod name;
mod options;
mod replay;
#[cfg(feature = "object-store")]
mod secrets;
#[cfg_attr(not(feature = "object-store"), path = "no_store.rs")]
mod store;
mod timeline_file;
mod timelines;
mod upload;

pub use catalog::{Catalog, StoredBackup};
pub(crate) use fetch::fetch;
pub use fetch::{Restored, Source};
pub(crate) use marker::{Marker, Reason, related_id};
pub use name::{Kind, Name, Point};
pub use options::{Backups, Restore};
pub(crate) use timeline_file::TimelineFile;
pub use upload::Archive;
