//! Conversions between the public types and the protobuf messages. Whatever comes in is checked
//! here, so that nothing malformed reaches SQLite.

#[cfg(test)]
mod fuzz;
mod value;
mod write;

pub use quorumlite_consensus::codec::*;
pub use value::*;
pub use write::*;
