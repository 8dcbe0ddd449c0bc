//! The database's files and the three VFSs through which SQLite uses them: [`disk`], [`memory`] and
//! the read-only [`overlay`].

pub(crate) mod background;
pub(crate) mod checksums;
pub(crate) mod connection_locks;
#[cfg(unix)]
pub(crate) mod descriptors;
pub(crate) mod disk;
mod disk_file;
pub(crate) mod disk_full;
mod file;
pub(crate) mod file_lock;
pub(crate) mod file_names;
mod growth;
pub(crate) mod memory;
pub(crate) mod new_files;
pub(crate) mod open_files;
pub(crate) mod overlay;
pub(crate) mod page_trailer;
pub(crate) mod paths;
pub(crate) mod scratch;
pub(crate) mod synced_frames;
pub(crate) mod temporary;
pub(crate) mod wal_frames;
pub(crate) mod wal_index;
pub(crate) mod wal_writes;
