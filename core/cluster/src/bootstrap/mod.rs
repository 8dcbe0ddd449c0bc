//! How a node that was just opened becomes part of its cluster: it begins one, joins one, or comes back.

pub(super) mod boot;
mod entering;
mod founding;
pub(super) mod join;
pub(super) mod restore;
