//! Runs SQLite on a [`MemoryFolder`](quorumlite_base::host::memory_folder::MemoryFolder), with the
//! same files as on disk, so that snapshots, checkpoints and images work unchanged.
//!
//! SQLite's own in-memory databases have no WAL, so readers would block the writer.

pub(crate) mod file;
pub(crate) mod index;
pub(crate) mod quota;
pub(crate) mod vfs;
