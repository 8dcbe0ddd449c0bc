//! Conversions between the public types and the protobuf messages. Whatever comes in is checked
//! here, so that nothing malformed reaches SQLite.
//!
//! `value` converts statements and results, and `write` the steps of optimistic transactions. The
//! conversions of log entries, and the general `encode` and `decode`, come from
//! [`quorumlite_consensus::codec`].

#[cfg(test)]
mod fuzz;
mod value;
mod write;

pub use quorumlite_consensus::codec::*;
pub use value::*;
pub use write::*;
