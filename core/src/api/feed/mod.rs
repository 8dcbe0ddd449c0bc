//! Change feeds. The replicated state is in [`quorumlite_system::feeds`].
//!
//! [`catalog`] creates, drops and lists feeds. [`consumer`] is the application's handle, and
//! [`fetcher`] the task that holds the feed's lock and reads ahead for it, from a [`source`].

pub(crate) mod catalog;
mod consumer;
mod fetcher;
pub(crate) mod source;

pub use consumer::Feed;
