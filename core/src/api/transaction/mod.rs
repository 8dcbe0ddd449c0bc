//! Interactive transactions: the handle, and its retries after conflicts. [`crate::connection`]
//! runs them.

mod attempts;
mod handle;

pub use attempts::Attempts;
pub use handle::Transaction;
