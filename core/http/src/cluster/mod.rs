//! Handlers that monitor a node and change its cluster.

mod members;
mod monitoring;
mod optimize;
mod rqlite_status;
mod storage;
mod tokens;

pub use members::*;
pub use monitoring::*;
pub use optimize::*;
pub use rqlite_status::*;
pub use storage::*;
pub use tokens::*;
