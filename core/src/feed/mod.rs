//! Change feeds. The replicated state is in [`quorumlite_sqlite::feeds`].
//!
//! [`catalog`] creates, drops and lists feeds. [`consumer`] is the application's handle, and
//! [`fetcher`] the task that holds the feed's lock and reads ahead for it, with a [`reader`].

pub(crate) mod catalog;
mod consumer;
mod fetcher;
pub(crate) mod reader;

pub use consumer::Feed;
