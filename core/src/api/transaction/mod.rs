//! Interactive transactions: the handle, and its retries after conflicts. [`crate::connection`]
//! runs them.

mod attempts;
mod enclosing;
mod handle;

pub use attempts::Attempts;
pub(crate) use enclosing::{check_enclosing, within};
pub use handle::Transaction;
