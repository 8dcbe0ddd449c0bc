//! Changes to the members, their roles and the cluster feature version. Any node can request one;
//! the leader executes it.

pub(super) mod admission;
pub(super) mod changes;
pub(super) mod claims;
pub(super) mod feature_versions;
pub(super) mod removal;
pub(super) mod service;
pub(super) mod transfer;
pub(super) mod voter_choice;
pub(super) mod voter_manager;
mod waiting;
