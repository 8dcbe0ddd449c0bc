//! Backups: the database as a file for people and other programs, made while everything goes on; and the way back,
//! [`load`].
//!
//! [`make`] says what happens. [`target`] sees to it that there is never half a file under the name that was asked for.
//! [`steps`] and [`upload`] are the same for streams, [`packed`] is their compression.
//! What goes into it is SQLite's affair (`sqlite/storage/copy.rs`, `sqlite/storage/dump.rs`).

mod load;
mod make;
mod scratch;
mod steps;
mod upload;

pub use load::LoadOptions;
pub(crate) use load::load_file;
pub use make::{BackupFormat, BackupOptions, BackupProgress, BackupSummary};
pub(crate) use make::{backup, serialize};
pub use steps::{Backup, BackupStep};
pub(crate) use upload::Chunks;
pub use upload::Upload;
