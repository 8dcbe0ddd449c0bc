//! Node startup: creating a cluster, joining one, or restarting as a member.

pub(super) mod claimed;
pub(super) mod context;
mod discovery;
pub(super) mod import;
pub(super) mod initial_peers;
pub(super) mod initialize;
pub(super) mod join;
pub(super) mod probe;
pub(super) mod rejoin;
pub(super) mod relocation;
pub(super) mod restore;
pub(super) mod startup;
mod startup_checks;
