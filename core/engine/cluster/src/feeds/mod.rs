//! The leader's work for change feeds: it is the consumer of those that have a webhook.
//!
//! The feeds' replicated state is in [`quorumlite_system::feeds`], and the HTTP requests are in
//! [`crate::webhook`].

mod webhook_sender;
pub(crate) mod webhooks;
