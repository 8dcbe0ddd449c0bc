//! The files: checkpoints and when they are made, SQLite's write-ahead log, page images, plain copies and what a full disk looks like.

pub(super) mod adopt;
mod background;
pub(super) mod check;
pub(super) mod checkpoint;
pub(super) mod checkpoint_policy;
pub(super) mod connection_locks;
pub(super) mod copy;
#[cfg(unix)]
pub(super) mod descriptors;
pub(super) mod disk_full;
pub(super) mod file_lock;
pub(super) mod file_names;
pub(super) mod image;
pub(super) mod install;
pub(super) mod load;
pub(super) mod new_names;
pub(super) mod open_files;
pub(super) mod soundness;
mod stand_ins;
pub(super) mod temporary;
pub(super) mod wal_writes;
