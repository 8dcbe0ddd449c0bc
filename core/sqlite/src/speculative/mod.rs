//! Speculative execution of interactive transactions, which blocks no other reader or writer.
//!
//! A pooled reader holds a snapshot. A second connection ([`executor`]) reads it through the
//! overlay VFS and writes under the writer's rules. Its changes stay in its page cache or a
//! temporary file, and are always rolled back. Only the statements are kept, and every replica
//! runs them again at commit.
//!
//! The commit compares the results (`apply/replay.rs`), so a wrong speculative result causes a
//! conflict.

pub(crate) mod dependency;
pub(crate) mod executor;
pub(crate) mod read_set;
pub(crate) mod recording;
pub(crate) mod spool;
pub(crate) mod write_history;
