//! SQLite on the files of a [`MemoryFolder`](quorumlite_base::host::memory_folder::MemoryFolder): the same database and the same
//! write-ahead log as on a disk, so that snapshots, trials, checkpoints and images need not know.
//!
//! SQLite's own databases in memory have no write-ahead log: there a reader would hold the writer up.

pub(crate) mod file;
pub(crate) mod index;
pub(crate) mod quota;
pub(crate) mod vfs;
