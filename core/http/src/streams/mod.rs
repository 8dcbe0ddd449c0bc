//! Handlers for change feeds and live queries, which are delivered as server-sent events.

mod commits;
mod feeds;
mod live_query;
mod sse;

pub use commits::changes;
pub use feeds::{ack_feed, create_feed, drop_feed, list_feeds, resume_webhook};
pub use live_query::watch;
