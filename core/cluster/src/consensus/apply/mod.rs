//! The apply thread, which executes committed entries on SQLite.

pub(super) mod batch_cache;
pub(super) mod deferred;
pub(super) mod fast_path;
pub(super) mod handle;
pub(super) mod pages;
pub(super) mod pause;
pub(super) mod queue;
pub(super) mod replica_hashes;
pub(super) mod worker;
