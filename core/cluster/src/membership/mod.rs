//! Who belongs to the cluster, who votes, and which builds may take part: changed on the leader, asked for anywhere.

mod admission;
mod changes;
pub(super) mod levels;
mod members;
pub(super) mod removal;
mod transfer;
mod voter_choice;
pub(super) mod voter_manager;
