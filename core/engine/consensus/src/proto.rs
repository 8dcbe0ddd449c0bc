//! Raft's messages and log entries, generated from `proto/*.proto`.
//!
//! Adjacent versions must understand each other and read the same log. Add fields; never renumber
//! or reuse them.

pub use quorumlite_system::proto::ArchivedEntry;

include!("../proto/generated.rs");
