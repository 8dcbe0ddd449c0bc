//! Live queries, which run in the caller's process.
//!
//! One task (`dispatcher`) asks the node which `tables` were written, and signals a channel for
//! each. A live query (`query`) subscribes to the channels of its tables, and runs again only while
//! its consumer waits in [`Watch::next`].

mod dispatcher;
mod handle;
mod query;
mod tables;

pub(crate) use dispatcher::LazyDispatcher;
pub use handle::Watch;
pub use tables::WrittenTables;
pub(crate) use tables::written_tables;
