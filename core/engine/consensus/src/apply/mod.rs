//! The apply thread, which writes committed entries to the files and to the system database.

mod commit_index;
pub(super) mod deferred;
pub(super) mod fast_path;
pub(super) mod handle;
pub(super) mod pages;
pub(super) mod queue;
pub(super) mod worker;
