//! Online backups to a file or stream, and loading a file into the cluster.
//!
//! [`make`] and [`load`] work on files; [`steps`] and [`upload`] are their streaming forms. A client
//! uses [`download`] and [`remote_load`] to run them in the owner. [`scripts`] loads dumps.

mod download;
mod load;
mod local_upload;
mod make;
mod remote_load;
mod scratch;
mod scripts;
mod steps;
mod upload;
mod warnings;

pub use load::LoadOptions;
pub(crate) use load::load_file;
pub(crate) use local_upload::Chunks;
pub use make::{BackupFormat, BackupOptions, BackupProgress, BackupStep, BackupSummary};
pub(crate) use make::{backup, serialize};
pub(crate) use remote_load::load_in_owner;
pub(crate) use scripts::{Script, execute_script, execute_stream};
pub use steps::Backup;
pub use upload::Upload;
pub(crate) use warnings::{load_warnings, log_load_warnings};
