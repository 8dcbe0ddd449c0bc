//! Backups: the database as a file for people and other programs, made while everything goes on; and the way back,
//! [`load`].
//!
//! [`make`] says what happens. [`target`] sees to it that there is never half a file under the name that was asked for.
//! [`steps`] and [`upload`] are the same for streams, [`packed`] is their compression.
//! What goes into it is SQLite's affair (`sqlite/storage/copy.rs`, `sqlite/dump.rs`).

mod load;
mod make;
mod steps;
mod upload;

pub use load::LoadOptions;
pub use make::{BackupFormat, BackupOptions, BackupSummary};
pub use steps::{Backup, BackupProgress, BackupStep};
pub(crate) use upload::Pieces;
pub use upload::Upload;
