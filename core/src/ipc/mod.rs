//! Calls to a node that another process owns: their messages, and the client that sends them.
//!
//! The other end is [`crate::server`]. It runs those calls on a public handle, so it is a layer
//! above the handles, while this module is below them.

pub(crate) mod client;
pub(crate) mod protocol;
