//! Interactive transactions: executed speculatively on a local snapshot, and again on every replica
//! at commit. They either hold the write lock, or are optimistic and validated by value.
//!
//! [`Transaction`] is the handle. [`run`] prepares each call, [`call`] executes its statements, and
//! [`record`] and [`progress`] keep them. [`locking`] takes the write lock, [`commit`] sends the
//! statements, and [`attempts`] retries after conflicts. The SQLite crate has speculative execution
//! (`speculative`) and validation (`apply/replay.rs`).

mod attempts;
mod call;
mod clock;
mod commit;
mod handle;
mod locking;
mod many;
mod options;
mod progress;
mod record;
mod run;
mod savepoints;
mod streams;
mod temporary;
mod timeouts;

pub use attempts::Attempts;
pub use handle::Transaction;
pub(crate) use handle::command_time;
pub use options::{TransactionMode, TransactionOptions};
pub use record::TransactionResult;
