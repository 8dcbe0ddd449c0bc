//! Conversions between openraft's types, the public types and the protobuf messages. Whatever comes
//! in is checked here, so that nothing malformed reaches Raft or SQLite.

mod entry;
mod member;
mod message;
mod raft;

pub use entry::*;
pub use member::*;
pub use message::*;
pub use raft::*;
