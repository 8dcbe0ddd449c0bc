//! Conversions between the public types and the protobuf messages. Whatever comes in is checked
//! here, so that nothing malformed reaches SQLite.
//!
//! `value` converts statements and results, `write` the steps of optimistic transactions, and
//! `row_changes` what a device has recorded. The conversions of log entries, and the general `encode` and `decode`, come from
//! [`quorumlite_consensus::codec`].

#[cfg(test)]
mod fuzz;
mod limits;
mod row_changes;
mod value;
mod write;

pub use limits::*;
pub use quorumlite_consensus::codec::*;
pub use row_changes::*;
pub use value::*;
pub use write::*;
