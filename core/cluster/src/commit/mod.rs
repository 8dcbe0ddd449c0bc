//! Takes a commit from the holder of a write lock into the log.

pub(crate) mod commands;
pub(crate) mod committer;
pub(crate) mod confirmation;
pub(crate) mod decider;
pub(crate) mod gates;
pub(crate) mod records;
pub(crate) mod size_limits;
