//! Devices: replicas outside the membership, which are often offline and may not be trusted.
//!
//! A device follows a member through [`dial_out`], and keeps its writes in an [`outbox`] until the
//! cluster has them. On the member, [`tokens`] issues tokens, [`access`] admits their holders, and
//! [`authorize`] decides each request. SQLite's authorizer restricts the statements when the leader
//! runs them. [`sightings`] records when each device was last connected.

mod access;
mod authorize;
pub(crate) mod dial_out;
mod indexes;
pub(crate) mod outbox;
mod paths;
mod sightings;
mod tokens;

pub(crate) use access::DeviceAccess;
pub(crate) use indexes::lower_indexes;
pub(crate) use paths::{hide_paths, without_paths};
pub(crate) use sightings::SightingLog;
pub use tokens::Tokens;
