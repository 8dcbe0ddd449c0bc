//! Raft RPCs between nodes.

pub(super) mod addresses;
pub(super) mod client;
pub(super) mod service;
pub(super) mod timestamps;
