//! Interactive transactions: tried on the node where they were begun, on a state of its database that nobody
//! else waits for, and compared by value when they commit.
//!
//! [`Transaction`] is the handle, [`call`] carries out its statements, [`record`] is what is kept of each, [`commit`] sends it, and
//! [`attempts`] runs a callback until its transaction goes through. What SQLite does speculatively is in
//! `sqlite/speculative`, what every replica does at the commit in `sqlite/apply/replay.rs`.

mod attempts;
mod call;
mod clock;
mod commit;
mod handle;
mod options;
mod record;
mod savepoints;
mod streams;
mod temporary;
mod timeouts;

pub use attempts::Attempts;
pub use handle::Transaction;
pub(crate) use handle::command_time;
pub use options::{TransactionMode, TransactionOptions};
pub use record::TransactionResult;
