//! Changes to the members, their roles and the cluster feature version. Any node can request one;
//! the leader executes it.

mod admission;
mod changes;
pub(super) mod levels;
mod members;
pub(super) mod removal;
mod transfer;
mod voter_choice;
pub(super) mod voter_manager;
