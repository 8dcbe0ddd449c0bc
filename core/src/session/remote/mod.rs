//! A client's session, whose statements run in the owner of the node.
//!
//! [`state`] is the client's copy of the session, from which any owner can recreate it. [`send`]
//! sends one message and recovers from the loss of the owner. [`calls`] builds the public calls
//! from one or more messages.

mod calls;
mod send;
mod state;

pub(super) use state::{RemoteSession, Turn};
