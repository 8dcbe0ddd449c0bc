//! The client's side of a node that another process owns.
//!
//! A [`Link`] connects to one owner. A [`RemoteNode`] outlives its links.

mod admin;
mod attachment;
mod call;
mod events;
mod handle;
mod handshake;
mod link;
mod status;
mod status_cache;
mod writes;

pub(crate) use attachment::{Attachment, Dialer};
pub(crate) use handle::RemoteNode;
pub(crate) use link::{CallError, Link, RemoteObject};
