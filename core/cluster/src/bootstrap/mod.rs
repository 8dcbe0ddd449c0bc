//! Node startup: creating a cluster, joining one, or restarting as a member.

pub(super) mod boot;
mod initial_peers;
pub(super) mod join;
pub(super) mod restore;
mod startup;
