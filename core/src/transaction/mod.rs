//! Interactive transactions: executed speculatively on a local snapshot, and validated by value at
//! commit.
//!
//! [`Transaction`] is the handle, [`call`] runs its statements, [`record`] records them, [`commit`]
//! sends them, and [`attempts`] retries after conflicts. The SQLite crate has speculative execution
//! (`speculative`) and validation (`apply/replay.rs`).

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
