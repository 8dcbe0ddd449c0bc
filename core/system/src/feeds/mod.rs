//! The storage of change feeds. The leader derives their records from pages, and numbers them. Here
//! they are opaque, and wait for their acknowledgement.

mod actions;
mod state;
pub(crate) mod store;

pub use actions::{
    acknowledge, conflict, create, drop, full_name, invalid, lock_name, lost, resume, short_name,
    unknown,
};
pub use state::FeedState;
pub use store::{RECORD_OVERHEAD, Record};
