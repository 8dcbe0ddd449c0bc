//! Change feeds: apply records each command's changes in internal tables, in the same transaction
//! as the data. The records are a function of the log, so they are identical on all replicas.

mod buffer;
pub(crate) mod capture;
pub(crate) mod hook;
pub(crate) mod operations;
mod record;
mod recorder;
mod schema;
pub(crate) mod store;

pub use operations::lock_name;
pub use store::{FeedState, lost, unknown};

pub use crate::exec::feed_pragmas::{acknowledge, acknowledge_once, create, drop, resume};
