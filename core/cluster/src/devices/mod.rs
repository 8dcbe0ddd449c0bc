//! Device tokens on a member: `tokens` issues them, `access` admits their holders, and `authorize`
//! decides each request. SQLite's authorizer restricts the statements when the leader runs them.

mod access;
mod authorize;
mod indexes;
mod paths;
mod tokens;

pub(crate) use access::DeviceAccess;
pub(crate) use authorize::read_only_token;
pub(crate) use indexes::lower_indexes;
pub(crate) use paths::{hide_paths, without_paths};
pub use tokens::Tokens;
