//! Online backups to a file or stream, and loading a file into the cluster. Both run in the
//! caller's process, on an ordinary connection.
//!
//! [`make`] and [`load`] work on files; [`steps`] and [`upload`] are their streaming forms.

mod load;
mod make;
mod scratch;
mod steps;
mod upload;
mod warnings;

pub use load::LoadOptions;
pub(crate) use load::load;
pub(crate) use make::backup;
pub use make::{BackupFormat, BackupOptions, BackupProgress, BackupStep, BackupSummary};
pub(crate) use scratch::Scratch;
pub use steps::Backup;
pub use upload::Upload;
pub(crate) use warnings::{load_warnings, log_load_warnings};
