//! The content of log segments, generated from `proto/archive.proto`.
//!
//! Later versions must read old backups. Add fields; never renumber or reuse them.

pub use quorumlite_system::proto::ArchivedEntry;

include!("../proto/generated.rs");
