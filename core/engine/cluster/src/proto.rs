//! The messages between nodes, including those of Raft, generated from `proto/*.proto`.
//!
//! Adjacent versions must understand each other and read the same log. Add fields; never renumber
//! or reuse them.

pub use quorumlite_consensus::proto::*;
pub use quorumlite_system::proto::{ExecuteResult, Rows, Value, value};

include!("../proto/generated.rs");
