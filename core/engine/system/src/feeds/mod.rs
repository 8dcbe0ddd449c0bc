//! The storage of change feeds. The leader derives their records from pages, and numbers them. Here
//! they are opaque, and wait for their acknowledgement.
//!
//! A **shared** feed follows several databases. Their commits are in flight together, so the leader
//! cannot know where the records of one will be. It numbers them from 1, and each replica moves them
//! to the end of the feed.

mod actions;
mod state;
pub(crate) mod store;

pub use actions::{
    acknowledge, conflict, create, drop, full, full_name, invalid, lock_name, lost, resume,
    short_name, unknown, would_miss,
};
pub use state::FeedState;
pub use store::{RECORD_OVERHEAD, Record};
