//! Raft RPCs between nodes.

mod absence;
pub(super) mod addresses;
pub(super) mod client;
pub(super) mod commit_notices;
pub(super) mod service;
pub(super) mod timestamps;
