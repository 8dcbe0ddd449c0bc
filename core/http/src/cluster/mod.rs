//! Handlers that monitor a node and change its cluster.

pub mod generated;
mod members;
mod monitoring;
mod rqlite_status;
mod storage;
mod tokens;

pub use members::{demote, promote, remove, transfer};
pub use monitoring::{catch_up, metrics, openapi, overview, ready};
pub use rqlite_status::{leader, nodes, status};
pub use storage::{reap, snapshot};
pub use tokens::{issue_token, list_tokens, revoke_token};
