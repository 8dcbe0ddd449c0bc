//! How a node that was just opened becomes part of its cluster: it begins one, joins one, or comes back.

pub(super) mod boot;
mod initial_peers;
pub(super) mod join;
pub(super) mod restore;
mod startup;
