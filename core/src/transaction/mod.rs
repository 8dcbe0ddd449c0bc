//! Interactive transactions: executed speculatively on a local snapshot, and again on every replica
//! at commit. They either hold the write lock, or are optimistic and validated by value.
//!
//! [`Transaction`] is the handle. In a client, [`remote`] sends its calls to the owner of the node.
//! In a [`LocalTransaction`], [`run`] prepares each call, [`call`] executes its statements, and
//! [`record`] and [`progress`] keep them. [`locking`] takes the write lock, [`commit`] sends the
//! statements, and [`attempts`] retries after conflicts. The SQLite crate has speculative execution
//! (`speculative`) and validation (`apply/replay.rs`).

mod attempts;
mod call;
mod clock;
mod commit;
mod counts;
pub(crate) mod exchange;
mod handle;
mod local;
mod locking;
mod many;
mod options;
mod progress;
pub(crate) mod provisional;
mod record;
mod remote;
mod run;
mod savepoints;
mod streams;
mod temporary;
mod timeouts;
pub(crate) mod wire;

pub use attempts::Attempts;
pub use handle::Transaction;
pub(crate) use local::{LocalTransaction, is_conflict, rolled_back, statement_cancelled};
pub use options::{TransactionMode, TransactionOptions};
pub use record::TransactionResult;
