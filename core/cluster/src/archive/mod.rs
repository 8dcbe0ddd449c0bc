//! Backups in an object store, and the way back.
//!
//! Below the prefix each cluster has a folder, named by its id. In it lie **bases**, each the database of a replica with
//! the tables of the state machine, and **segments** of the log. No object lists others: each is written at once and says
//! in its name ([`name`]) at which [`Point`] of a history it stands, or from which to which it leads. So there is nothing
//! that a crash, or a leader that does not know of its successor, could leave half true: a restore goes where a base and
//! segments that meet lead it ([`catalog`]), and nowhere else.
//!
//! [`options`] is what the application says, [`store`] the only file that names `object_store`, [`seal`] the format of an
//! object, [`upload`] and [`fetch`] the two directions. When something is written is the affair of
//! `cluster/upkeep/backups.rs`.

mod catalog;
#[cfg(test)]
mod catalog_tests;
mod fetch;
#[cfg(feature = "object-store")]
mod folder;
mod format;
#[cfg(feature = "object-store")]
mod http;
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
