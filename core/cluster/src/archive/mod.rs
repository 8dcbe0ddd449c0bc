//! Continuous backup to an object store, and point-in-time recovery.
//!
//! Each cluster has a folder named after its ID. The folder holds **bases** (a replica's database,
//! including the internal tables) and **segments** of the log. There is no manifest: each object is
//! written atomically, and its name states the [`Point`]s of the history that it covers. A crash or
//! a deposed leader therefore cannot leave the store inconsistent. A restore follows a base and the
//! segments that connect to it.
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
mod name;
mod options;
#[cfg(feature = "object-store")]
mod secrets;
#[cfg_attr(not(feature = "object-store"), path = "no_store.rs")]
mod store;
mod upload;

pub use catalog::StoredBackup;
pub use fetch::{Restored, Source, fetch};
pub use name::{Kind, Name, Point};
pub use options::{Backups, Restore};
pub use upload::Archive;
