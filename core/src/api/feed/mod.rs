//! Change feeds. The replicated state is in [`quorumlite_system::feeds`].
//!
//! [`catalog`] creates, drops and lists feeds. [`consumer`] is the application's handle, and
//! [`fetcher`] the task that holds the feed's lock and reads ahead for it, from a [`source`]. The
//! [`reader`] behind that source runs in the process that owns the node.

pub(crate) mod catalog;
mod consumer;
mod fetcher;
pub(crate) mod reader;
pub(crate) mod source;

pub use consumer::Feed;
