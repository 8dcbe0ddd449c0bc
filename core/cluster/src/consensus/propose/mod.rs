//! Appending entries to the log on the leader.

pub(super) mod control;
pub(super) mod pacing;
pub(super) mod proposer;
pub(super) mod space;
