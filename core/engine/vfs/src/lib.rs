//! The SQLite VFS (<https://www.sqlite.org/vfs.html>) that replicates an application's own SQLite.
//!
//! ```text
//! SQLite ─> vfs, methods ─> DatabaseFile ─> Connection ─ reads ─> the database file and its WAL
//!           (the C API)     (its journal)                └ locks and commits ─> the node
//! ```
//!
//! A connection reads a snapshot of the real files by itself. What it writes stays private: SQLite
//! believes that it has a WAL or a rollback journal, but both are in memory or in a temporary file.
//! At the commit, the changed bytes go to the node, which alone writes the real files. Files
//! outside every [`Mount`] are passed on to the VFS that was the default before.
//!
//! The library works with any copy of SQLite from 3.32 on, and a process may have several. It calls
//! each only through pointers to that copy's functions.
//!
//! This is an internal crate with no stable API. Applications use the `quorumlite` crate.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![warn(unreachable_pub)]

mod api;
mod buffered_file;
mod client;
mod conditions;
mod connection;
mod database_file;
mod denials;
mod dirty_pages;
mod errors;
mod extension;
mod folders;
mod functions;
#[cfg_attr(not(target_os = "linux"), path = "no_guest.rs")]
mod guest;
mod header;
mod interrupt;
mod link;
mod methods;
mod mount;
mod native;
mod opened_files;
mod path_bytes;
mod plain_files;
mod prediction;
mod private_wal;
mod recorded;
mod resume;
mod snapshot;
mod spares;
mod spool;
mod supervision;
mod temporary_files;
mod variables;
mod vfs;

#[cfg(test)]
mod tests;

pub use conditions::{CONDITIONS_TABLE, condition_statement};
pub use denials::DENIALS_VARIABLE;
pub use errors::{SQLITE_IOERR_COMMIT_UNKNOWN, capture_error};
pub use extension::{register_at_start, register_bundled, register_in};
pub use folders::ReplicatedFolders;
pub use interrupt::{Interruption, interrupt_on_signals};
pub use link::{Connector, Link};
pub use mount::{DIRECTORY_VARIABLE, Mount, Options};
pub use native::Native;
pub use recorded::{fill_random, with_recorded};
pub use supervision::Supervision;
pub use temporary_files::TemporaryFiles;
pub use variables::{Variables, parse_duration};
pub use vfs::NAME;
