//! Online backups to a file or stream, and loading a file into the cluster.
//!
//! [`make`] and [`load`] work on files; [`steps`] and [`upload`] are their streaming forms.

mod load;
mod make;
mod scratch;
mod steps;
mod upload;
mod warnings;

pub use load::LoadOptions;
pub(crate) use load::load_file;
pub use make::{BackupFormat, BackupOptions, BackupProgress, BackupSummary};
pub(crate) use make::{backup, serialize};
pub use steps::{Backup, BackupStep};
pub(crate) use upload::Chunks;
pub use upload::Upload;
pub(crate) use warnings::{load_warnings, log_load_warnings};
