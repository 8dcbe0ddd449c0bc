//! Live queries. They are local to a node, and add no work to the apply thread.
//!
//! One task (`dispatcher`) derives the written tables from the applied SQL, and signals a channel
//! for each. A live query (`query`) subscribes to the channels of its tables, and runs again only
//! while its consumer waits in [`Watch::next`]. A client's live query (`remote`) runs in the owner.

mod dispatcher;
mod handle;
mod query;
mod remote;
mod tables;

pub(crate) use dispatcher::LazyDispatcher;
pub use handle::Watch;
pub(crate) use remote::ServedQuery;
pub use tables::WrittenTables;
pub(crate) use tables::written_tables;
