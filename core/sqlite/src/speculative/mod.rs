//! A transaction on trial: what it writes is seen by itself alone, and nobody waits for it.
//!
//! A reader of the pool holds a read transaction, and with it one state of the database. On that state sits
//! a second connection ([`speculative::SpeculativeExecutor`]) which writes as the apply thread would, under the same rules. Its
//! changes stay in its page cache and are always rolled back: what is kept of them are the statements, which
//! every replica carries out again when the transaction commits.
//!
//! The second connection reads the same files as all others, through a VFS of ours ([`vfs`]) that refuses
//! every write to them. What makes it see the held state, and take itself for the only writer, is a copy of
//! the index of SQLite's write-ahead log ([`wal_index`]): its own, with locks that bar nobody.
//!
//! Nothing here decides what is applied. A mistake would show a transaction something wrong, and the
//! comparison at its commit (`apply/replay.rs`) would refuse it.

pub(crate) mod dirty_pages;
pub(crate) mod executor;
pub(crate) mod read_set;
pub(crate) mod recording;
pub(crate) mod write_history;
